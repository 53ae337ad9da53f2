//go:build e2e

// Package migrate_test moves data between real nodes and Redis: import, export, compare, following and the cut-over.
package migrate_test

import (
	"testing"

	"redoubt/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
