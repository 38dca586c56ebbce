package store

import (
	"sync"
	"time"
)

// SmallPages makes index pages small, so that little traffic causes a spill. The setting lasts until the process ends.
// It is written only once, because stores from earlier tests may still be reading it.
var SmallPages = sync.OnceFunc(func() { pageChunks = 2 })

// ShortCommit returns the size at which short commits settle on a disk, in bytes.
func ShortCommit(duration func(bytes int) time.Duration) int {
	var l shortLimit
	for range 1000 {
		bytes := l.next() + 1000 // with a message of the light tenant
		l.learn(bytes, duration(bytes), 4<<20)
	}
	return l.bytes
}
