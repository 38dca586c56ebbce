//go:build !linux

package consensus

import "time"

var began = time.Now()

// now reads a clock that stops during suspend on some systems. There, a node that wakes up may briefly deliver messages
// that others have delivered meanwhile. Clusters are meant to run on Linux.
func now() time.Duration { return time.Since(began) }
