package cmdline

import "testing"

func TestCommandsQuoteNames(t *testing.T) {
	for got, want := range map[string]string{
		InVHost("/", "sync_queue", "orders.eu"):   `mqctl sync_queue orders.eu`,
		InVHost("a b", "sync_queue", "x'; $(id)"): `mqctl sync_queue -p 'a b' 'x'\''; $(id)'`,
		Mqctl("x", "a\u202e"):                     `mqctl x 'a'$'\342'''$'\200'''$'\256'''`,
		Mqctl("x", "\u2028"):                      `mqctl x ''$'\342'''$'\200'''$'\250'''`,
		Mqctl("x", "\u009b\xff"):                  `mqctl x ''$'\302'''$'\233'''$'\377'''`,
		Mqctl("x", "a\x00"):                       "",
		InVHost("/", "sync_queue", "--url=evil"):  `mqctl sync_queue -- '--url=evil'`,
		InVHost("/", "sync_queue", `\'; id; #`):   `mqctl sync_queue ''\\''\''; id; #'`,
		InVHost("/", "sync_queue", "\x15id\n订单"):  `mqctl sync_queue ''$'\025''id'$'\012''订单'`,
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
