//go:build tools

// Package suites names the suites to build, so that go.mod keeps their versions.
package suites

import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"

	// `go mod tidy` does not see what the tests import.
	_ "go.etcd.io/etcd/etcdutl/v3/snapshot"
	// The module of this program has etcd.conf.yml.sample, which a test reads.
	_ "go.etcd.io/etcd/v3/tools/etcd-dump-logs"
)
