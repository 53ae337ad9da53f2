//go:build e2e

// Package migrate_test tests migration between Redis and real nodes: import, export, compare, following and cut-over.
package migrate_test

import (
	"testing"

	"redoubt/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
