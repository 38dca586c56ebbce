//go:build !linux

package preauth

import "time"

// silence returns 0: only Linux tells how long a socket has waited in the backlog.
func silence(uintptr) time.Duration { return 0 }
