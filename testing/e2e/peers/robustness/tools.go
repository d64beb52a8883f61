//go:build tools

// Package robustness names the suite to build, so that go.mod keeps its version.
package robustness

import (
	_ "go.etcd.io/etcd/tests/v3/robustness"
)
