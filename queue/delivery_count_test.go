package queue

import "testing"

// The numbers are stored.
func TestDeliveryCount(t *testing.T) {
	for _, c := range []struct {
		failed, returned, failures uint32
		stored                     deliveryCount
	}{
		{0, 0, 0, 0},
		{3, 0, 3, 3},
		{0, 2, 0, 0x80000002},
		{3, 2, 3, 0x80300005},
		{2047, 1, 2047, 0xfff00800},
		{2048, 1, 2049, 2049},
		{1, 1<<20 - 2, 1, 0x801fffff},
		{1, 1 << 20, 1<<20 + 1, 1<<20 + 1},
	} {
		var got deliveryCount
		for i := range c.failed + c.returned {
			got = got.plus(i < c.failed)
		}
		if got != c.stored || got.total() != c.failed+c.returned || got.failures() != c.failures {
			t.Errorf("%+v: %#x, with %d in all and %d failures", c, got, got.total(), got.failures())
		}
	}
}
