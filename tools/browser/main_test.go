// Package browser tests the web pages of internal/mgmt/ui in Chromium, against the warren program. It contains only
// tests.
package browser

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
)

func TestMain(m *testing.M) {
	long.ExitIfShort()
	m.Run()
}
