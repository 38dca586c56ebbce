package amqp1

import (
	"strings"
	"testing"
)

func TestFaultKeepsLittleInput(t *testing.T) {
	if n := len(faultf(invalidField, "%s", strings.Repeat("x", 1<<20)).Description); n > descriptionMax {
		t.Fatalf("the description has %d bytes", n)
	}
}
