package protocol

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/leak"
)

// All readers, writers and sweepers must have ended when the tests end.
func TestMain(m *testing.M) { leak.Main(m) }
