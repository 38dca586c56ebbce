package stream_test

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/leak"
)

// Arguments of basic.consume.
const (
	filterArgument     = "x-stream-filter"
	unfilteredArgument = "x-stream-match-unfiltered"
	superArgument      = "x-super-stream"
)

// Every runner has ended when the tests have.
func TestMain(m *testing.M) { leak.Main(m) }
