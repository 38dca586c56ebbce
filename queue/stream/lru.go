package stream

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// An lru is a cache of the values that a stream's readers on one node share: blocks, or pages. It drops the values that
// were used longest ago, and those that were not used for cacheLife. It also lists the loads in progress, so that
// readers who need the same value share one read. K describes a load, and W is a reader that waits for a load.
//
// The cache's owner searches list itself, and guards an lru that several goroutines use.
type lru[V cacheValue, K, W any] struct {
	account *queue.Account // charged for bytes
	budget  *queue.Cache   // likewise; nil if the values charge their own buffers

	list    []V // in the owner's order
	bytes   int64
	sweepAt int64 // when unused values are dropped; 0: there are no values

	loads []*cacheLoad[K, W] // in order of request
}

// A cacheValue is a pointer to a struct that embeds a cacheEntry.
type cacheValue interface {
	comparable
	entry() *cacheEntry
	// release ends the cache's use of the value.
	release()
}

// A cacheEntry is what an lru knows of a value.
type cacheEntry struct {
	bytes int64 // that are charged for the value
	used  int64 // time of the last use, Unix milliseconds; the cache's owner updates it
}

func (e *cacheEntry) entry() *cacheEntry { return e }

// A cacheLoad is a read of a value that the cache lacks.
type cacheLoad[K, W any] struct {
	key     K
	waiting []W
	started bool // for the cache's owner
}

const (
	cacheBytesMax = 32 << 20 // in one cache: how far apart readers can be and still share a read
	cacheLife     = 2000     // milliseconds for which an unused value stays
)

// insert takes over v, and puts it at index i of the list.
func (c *lru[V, K, W]) insert(now int64, i int, v V, bytes int64) {
	v.entry().used = now
	c.list = slices.Insert(c.list, i, v)
	c.charge(v, bytes)
	c.sweepAt = cmp.Or(c.sweepAt, now+cacheLife)
}

// charge counts n more bytes of v.
func (c *lru[V, K, W]) charge(v V, n int64) {
	if n != 0 {
		v.entry().bytes += n
		c.bytes += n
		c.budget.Add(n)
		c.account.Cache(n)
	}
}

// drop drops the values for which unwanted returns true.
func (c *lru[V, K, W]) drop(unwanted func(V) bool) {
	c.list = slices.DeleteFunc(c.list, func(v V) bool {
		if !unwanted(v) {
			return false
		}
		c.charge(v, -v.entry().bytes)
		v.release()
		return true
	})
	if len(c.list) == 0 {
		c.list, c.sweepAt = nil, 0
	}
}

// dropAll drops all values. Loads go on.
func (c *lru[V, K, W]) dropAll() { c.drop(func(V) bool { return true }) }

// sweep drops the values that were not used for a while, if that is due. A last use far in the future means that the
// clock was set back. A last use shortly after now is normal: other goroutines use pages during the runner's batch.
func (c *lru[V, K, W]) sweep(now int64) {
	if c.sweepAt == 0 || !clock.Elapsed(now, c.sweepAt, cacheLife) {
		return
	}
	c.sweepAt = now + cacheLife
	c.drop(func(v V) bool {
		used := v.entry().used
		return now-used >= cacheLife || used-now > cacheLife
	})
}

// evict drops the values that were used longest ago, until the cache is within its limits. The limit on the number of
// values is most, or whenFull while the node's cache is full. The account may allow fewer. A single value may exceed
// cacheBytesMax, because otherwise a large message would be read again for each reader.
func (c *lru[V, K, W]) evict(most, whenFull int, node *queue.Cache) {
	for len(c.list) > most || len(c.list) > 1 && c.bytes > cacheBytesMax ||
		len(c.list) > whenFull && node.Full() || !c.account.MayCache(c.bytes) {
		oldest := slices.MinFunc(c.list, func(a, b V) int { return cmp.Compare(a.entry().used, b.entry().used) })
		c.drop(func(v V) bool { return v == oldest })
	}
}

// await makes w wait for the first load whose key suits, and returns nil. If there is no such load, await adds a load
// with the given key, and returns that load for the caller to start.
func (c *lru[V, K, W]) await(w W, key K, suits func(K) bool) *cacheLoad[K, W] {
	for _, l := range c.loads {
		if suits(l.key) {
			l.waiting = append(l.waiting, w)
			return nil
		}
	}
	l := &cacheLoad[K, W]{key: key, waiting: []W{w}}
	c.loads = append(c.loads, l)
	return l
}

// endLoad removes l from the loads, so that no further reader waits for l. It reports whether l was listed.
func (c *lru[V, K, W]) endLoad(l *cacheLoad[K, W]) bool {
	i := slices.Index(c.loads, l)
	if i >= 0 {
		c.loads = slices.Delete(c.loads, i, i+1)
	}
	return i >= 0
}
