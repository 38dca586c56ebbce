package stream

import "github.com/warrenmq/warren/internal/container"

// A Watcher is told of the events after which a client of the stream protocol has to look for a stream again. The
// stream's runner calls its methods, which must not block.
type Watcher interface {
	// Moved reports that another node has become the leader. Publishes and subscriptions go on.
	Moved()
	// Gone reports that the stream is deleted, or has lost committed messages. All subscriptions have ended.
	Gone()
}

// Deleted reports whether the stream is deleted. It is true before a Watcher is told. It does not wait.
func (st *Stream) Deleted() bool { return st.deleted.Load() }

// Watch adds w to the watchers, and returns false if the stream is deleted.
func (st *Stream) Watch(w Watcher) bool {
	return st.host.Do(func(int64) {
		container.Put(&st.watchers, w, struct{}{})
	})
}

// Unwatch removes w from the watchers of a stream. It does not wait, so w may still be called.
func (st *Stream) Unwatch(w Watcher) {
	st.host.Post(func(int64) { delete(st.watchers, w) }, nil)
}

// watchLeader tells the watchers if the leader has changed. It is called after each batch.
func (st *Stream) watchLeader() {
	leader := thisNode
	if px := st.host.Proxy(); px != nil {
		node, known := px.Leader()
		if !known {
			return
		}
		leader = node
	}
	if leader != st.leader && st.leader != "" && leader != thisNode {
		for w := range st.watchers {
			w.Moved()
		}
	}
	st.leader = leader
}

// thisNode stands for this node's name, which a queue does not know.
const thisNode = "."
