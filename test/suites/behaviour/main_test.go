package behaviour

import (
	"testing"

	"redoubt/test/internal/scenario"
)

func TestMain(m *testing.M) { scenario.Main(m) }
