package stream

import "testing"

// Subscriptions use pages on their own runners, so a page's last use may be later than the time of the stream's batch.
// Only a time far ahead shows that the clock was set back.
func TestSweepDropsOnlyUnusedValues(t *testing.T) {
	const now = 1_000_000
	for _, c := range []struct {
		name  string
		used  int64
		stays bool
	}{
		{"unused", now - cacheLife, false},
		{"used recently", now - cacheLife + 1, true},
		{"used since the batch began", now + 1, true},
		{"used before the clock was set back", now + cacheLife + 1, false},
	} {
		var cache pageCache
		cache.insert(c.used, 0, newPage(0, 1), 100)
		cache.sweep(now)
		if stays := len(cache.list) == 1; stays != c.stays || stays != (cache.bytes == 100) {
			t.Errorf("%s: the cache has %d pages and %d bytes", c.name, len(cache.list), cache.bytes)
		}
	}
}
