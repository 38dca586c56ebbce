//go:build !linux

package machine

import "time"

// awaitIdle lets all other goroutines go first.
func awaitIdle() { time.Sleep(20 * time.Microsecond) }
