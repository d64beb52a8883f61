'use strict';

const js = require('@eslint/js');
const globals = require('globals');

module.exports = [
  js.configs.recommended,
  { ignores: ['crates/tools/console/web/**'], languageOptions: { globals: globals.node } },
  {
    files: ['crates/tools/console/web/**', 'testing/e2e/clients/browser/**'],
    languageOptions: { globals: globals.browser },
    rules: { 'max-len': ['error', 100] },
  },
];
