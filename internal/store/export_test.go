package store

import "sync"

// SmallPages makes index pages small, so that little traffic causes a spill. The setting lasts until the process ends.
// It is written only once, because stores from earlier tests may still be reading it.
var SmallPages = sync.OnceFunc(func() { pageChunks = 2 })
