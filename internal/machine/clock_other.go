//go:build !linux

package machine

import "time"

var began = time.Now()

// bootTime reads a clock that stops during suspend on some systems. There, a node that wakes up may briefly deliver
// messages that others have delivered meanwhile. Clusters are meant to run on Linux.
func bootTime() time.Duration { return time.Since(began) }
