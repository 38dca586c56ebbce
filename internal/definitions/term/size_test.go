package term

import "testing"

// TestParseBytes checks the sizes that RabbitMQ 3.10.8 accepts, and larger units.
func TestParseBytes(t *testing.T) {
	for _, tt := range []struct {
		in   string
		want int64 // -1 means refused
	}{
		{"7", 7}, {"0", 0}, {"50MB", 50e6}, {"5mb", 5e6}, {"50MiB", 50 << 20},
		{"1GB", 1e9}, {"1k", 1024}, {"1kb", 1000},
		{"2g", 2 << 30}, {"3TB", 3e12}, {"1TiB", 1 << 40}, {"5B", 5},
		// the Kelvin sign becomes a k in lower case
		{"", -1}, {"b", -1}, {"-1", -1}, {"1.5GB", -1}, {"10 MB", -1}, {"1P", -1}, {"1bb", -1},
		{"9223372036854775807k", -1}, {"ȺȺȺk", -1}, {"5K", 5 << 10}, {"5\u212a", 5 << 10},
	} {
		got, err := ParseBytes(tt.in)
		if (err != nil) != (tt.want < 0) || err == nil && got != tt.want {
			t.Errorf("ParseBytes(%q) = %d, %v, want %d", tt.in, got, err, tt.want)
		}
	}
}

func TestSize(t *testing.T) {
	for _, tt := range []struct {
		name     string
		in, want any
	}{
		{"max-bytes", "10GB", int64(10e9)},
		{"retention.bytes", "1KiB", int64(1024)},
		{"max-bytes", int64(7), int64(7)},
		{"max-bytes", "10", "10"}, // RabbitMQ refuses a number in quotes
		{"max-bytes", "much", "much"},
		{"max-length", "10k", "10k"},
	} {
		if got := Size(tt.name, tt.in); got != tt.want {
			t.Errorf("Size(%q, %#v) = %#v, want %#v", tt.name, tt.in, got, tt.want)
		}
	}
}
