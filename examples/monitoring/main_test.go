package monitoring_test

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
)

func TestMain(m *testing.M) {
	long.ExitIfShort()
	m.Run()
}
