package cluster

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// A large body is sent in pieces, between other frames. Its own frame is deferred until the last piece is out, and so
// are all later frames of the same stream. The streams with deferred frames take turns. Together they get at least half
// of the link.

const (
	deferredMax = 8         // times the link's limit: bytes of large bodies above which no further one is accepted
	largePiece  = 256 << 10 // bytes of a large body in one turn
)

// A stream is a sequence of frames that keep their order: those about one queue, or else those of one kind.
type stream struct {
	queue uint64
	kind  Kind
}

func streamOf(k Kind, f *amqp.NodeFrame) stream {
	if f.Queue != 0 {
		return stream{queue: f.Queue}
	}
	return stream{kind: k}
}

// deferredFrames are the frames that wait for a large body. The link's mu guards them, and is held for the methods of
// link in this file.
type deferredFrames struct {
	frames map[stream][]*deferredFrame // in order; no list is empty
	turns  []stream                    // the keys of frames
	bytes  int                         // of the frames, without their large bodies
	bodies map[bodyKey]int             // number of frames with each large body
	large  int                         // bytes of these bodies
}

type deferredFrame struct {
	frame amqp.NodeFrame // from Keep
	kind  Kind
	keys  []bodyKey // of the attachments
	bytes int       // its part of deferredFrames.bytes
	large bodyKey   // its part of deferredFrames.bodies; zero if none
}

// add defers a frame, if there is room for it. The frame and its keys are borrowed.
func (q *deferredFrames) add(d deferredFrame, limit int) error {
	fresh := d.large.size > 0 && q.bodies[d.large] == 0
	if q.bytes > 0 && q.bytes+d.bytes > limit || fresh && q.large > deferredMax*limit {
		return ErrBehind
	}
	d.frame, d.keys = d.frame.Keep(), slices.Clone(d.keys)
	if q.frames == nil {
		q.frames, q.bodies = map[stream][]*deferredFrame{}, map[bodyKey]int{}
	}
	s := streamOf(d.kind, &d.frame)
	if q.frames[s] == nil {
		q.turns = append(q.turns, s)
	}
	q.frames[s] = append(q.frames[s], &d)
	q.bytes += d.bytes
	q.bodies[d.large]++
	if fresh {
		q.large += int(d.large.size)
	}
	return nil
}

// removeFirst removes and releases the first frame of a stream. The caller must call dropEmpty.
func (q *deferredFrames) removeFirst(s stream) {
	list := q.frames[s]
	d := list[0]
	list[0], q.frames[s] = nil, list[1:]
	q.bytes -= d.bytes
	q.bodies[d.large]--
	if q.bodies[d.large] == 0 {
		delete(q.bodies, d.large)
		q.large -= int(d.large.size)
	}
	d.frame.Release()
}

// dropEmpty removes the streams that have no more frames.
func (q *deferredFrames) dropEmpty() {
	q.turns = slices.DeleteFunc(q.turns, func(s stream) bool {
		empty := len(q.frames[s]) == 0
		if empty {
			delete(q.frames, s)
		}
		return empty
	})
	if len(q.turns) == 0 {
		*q = deferredFrames{}
	}
}

// clear releases all frames.
func (q *deferredFrames) clear() {
	for _, s := range q.turns {
		for len(q.frames[s]) > 0 {
			q.removeFirst(s)
		}
	}
	q.dropEmpty()
}

// advance adds pieces of large bodies to the writer's next batch: as many bytes as the batch has already, and at least
// one turn. It also adds the deferred frames that then wait no longer.
//
// The first frame of each stream lacks a large body: only advance completes a large body, and then calls putReady.
func (l *link) advance() {
	q, out := &l.deferred, l.out
	budget := 0
	for _, size := range out.size {
		budget += size
	}
	for budget >= 0 && len(q.turns) > 0 {
		s := q.turns[0]
		q.turns = append(q.turns[1:], s)
		d := q.frames[s][0]
		i := l.sent.firstLarge(d.keys)
		before := out.size[d.kind]
		budget -= l.sent.upload(out, d.kind, d.keys[i], &d.frame.Attachments[i], largePiece)
		l.waiting[d.kind] += out.size[d.kind] - before
		out.hold(d.frame.Held)
		if l.sent.missing(d.keys[i]) == 0 {
			l.putFirst(s) // with any further large body whole, or the table might forget the first body meanwhile
			l.putReady()
		}
	}
}

// putFirst moves the first deferred frame of a stream to the writer's next batch.
func (l *link) putFirst(s stream) {
	d := l.deferred.frames[s][0]
	l.put(d.kind, &d.frame, d.keys)
	l.deferred.removeFirst(s)
}

// putReady moves the frames that wait no longer to the writer's next batch. So all queues of a fanout get their frames
// while the table has the body.
func (l *link) putReady() {
	q := &l.deferred
	for _, s := range q.turns {
		for len(q.frames[s]) > 0 && l.sent.firstLarge(q.frames[s][0].keys) < 0 {
			l.putFirst(s)
		}
	}
	q.dropEmpty()
}
