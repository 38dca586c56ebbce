package system

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/leak"
)

// Every runner has ended when the tests have.
func TestMain(m *testing.M) { leak.Main(m) }
