package cluster

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// The attachments of a frame travel in frames of their own, ahead of that frame. The receiver keeps each body in a
// table, until the sender tells it to forget the body. So the sender knows which bodies the receiver has, and sends a
// shared body once for all queues and both kinds of frames. Both tables end with the link.
//
// A large body is sent in pieces, between the frames about other queues. Its own frame is deferred until the last piece
// is out, and so are all later frames about the same queue.
//
//	kind     body
//	piece    key, and the next bytes of that body
//	attach   the keys of the next frame's attachments
//	forget   key

// A bodyKey identifies a body in the tables of a link.
type bodyKey struct {
	id        amqp.BodyID
	size      uint32
	temporary bool // the link has chosen the id, and the body is forgotten after its one frame
}

const keySize = 8 + 4 + 1

const (
	tableMax    = 32 << 20  // bytes of bodies above which the oldest are forgotten; a single body may be larger
	tableBeats  = 4         // heartbeats after which a body is forgotten
	deferredMax = 8         // times the link's limit: bytes of large bodies above which no further one is accepted
	largePiece  = 256 << 10 // bytes of a large body in each batch
	pieceMax    = 64 << 10  // bytes of a body in one frame: a frame that spans two read buffers is copied once more
)

func keyOf(a *amqp.Attachment) bodyKey {
	if a.ID == 0 {
		return bodyKey{amqp.NewBodyID(), uint32(a.Size()), true}
	}
	return bodyKey{id: a.ID, size: uint32(a.Size())}
}

func (k bodyKey) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(k.id)), k.size)
	if k.temporary {
		return append(b, 1)
	}
	return append(b, 0)
}

func parseKey(b []byte) bodyKey {
	return bodyKey{amqp.BodyID(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint32(b[8:]), b[12] != 0}
}

// sentBodies is the sender's table. The link's mu guards it.
type sentBodies struct {
	has   map[bodyKey]bool
	order []sentBody // oldest first
	bytes int
	beat  uint64 // counts the heartbeats
}

type sentBody struct {
	key  bodyKey
	beat uint64
}

func (t *sentBodies) add(key bodyKey) {
	if t.has == nil {
		t.has = map[bodyKey]bool{}
	}
	t.has[key] = true
	t.order = append(t.order, sentBody{key, t.beat})
	t.bytes += int(key.size)
}

// lacks reports whether a has to be sent.
func (t *sentBodies) lacks(a *amqp.Attachment) bool {
	return a.ID == 0 || !t.has[bodyKey{id: a.ID, size: uint32(a.Size())}]
}

// evict tells the receiver to forget the bodies that are too old, or for which the table has no room.
func (t *sentBodies) evict(out *batch) {
	for len(t.order) > 0 && (t.order[0].beat+tableBeats <= t.beat || t.bytes > tableMax && len(t.order) > 1) {
		key := t.order[0].key
		t.order = t.order[1:]
		t.bytes -= int(key.size)
		delete(t.has, key)
		out.addForget(key)
	}
	if len(t.order) == 0 {
		t.has, t.order = nil, nil
	}
}

func (b *batch) addForget(key bodyKey) { b.short = key.append(appendHeader(b.short, forget, keySize)) }

// An upload is a body that is being sent.
type upload struct {
	key  bodyKey
	next []byte   // the unsent rest of the current part
	more [][]byte // the later parts
	left int      // bytes
}

func newUpload(a *amqp.Attachment) upload {
	key := keyOf(a)
	return upload{key, a.Body, a.More, int(key.size)}
}

// addPieces adds up to most bytes of u's body to b, as a part of the frames of kind k.
func (b *batch) addPieces(k Kind, u *upload, most int) {
	for most = min(most, u.left); most > 0; {
		n := min(most, pieceMax)
		most, u.left = most-n, u.left-n
		b.short = u.key.append(appendHeader(b.short, piece, keySize+n))
		b.size[k] += headerSize + keySize + n
		for n > 0 {
			for len(u.next) == 0 {
				u.next, u.more = u.more[0], u.more[1:]
			}
			part := u.next[:min(n, len(u.next))]
			u.next, n = u.next[len(part):], n-len(part)
			b.addPart(part)
		}
	}
}

// missing returns the bytes of f's attachments that the receiver lacks, and the first of them that is large, or nil.
// l.mu is held, as for the other methods of link in this file.
func (l *link) missing(f *amqp.NodeFrame) (bytes int, large *amqp.Attachment) {
	for i := range f.Attachments {
		if a := &f.Attachments[i]; l.sent.lacks(a) {
			bytes += a.Size()
			if large == nil && a.Size() >= amqp.LargeBody {
				large = a
			}
		}
	}
	return bytes, large
}

// put adds a frame to the writer's next batch, after those of its attachments that the receiver lacks. If large is not
// nil, that attachment has been sent already, with the key sentAs.
func (l *link) put(k Kind, f *amqp.NodeFrame, large *amqp.Attachment, sentAs bodyKey) {
	out := l.out
	before, splices := out.size[k], len(out.long)
	keys := l.keys[:0]
	for i := range f.Attachments {
		a := &f.Attachments[i]
		key := sentAs
		if a != large {
			u := newUpload(a)
			key = u.key
			if l.sent.lacks(a) {
				out.addPieces(k, &u, u.left)
				l.uploaded(key)
			}
		}
		keys = append(keys, key)
	}
	if len(keys) > 0 {
		out.short = appendHeader(out.short, attach, keySize*len(keys))
		out.size[k] += headerSize + keySize*len(keys)
		for _, key := range keys {
			out.short = key.append(out.short)
		}
	}
	out.addFrame(k, f.Parts)
	for _, key := range keys {
		if key.temporary {
			out.addForget(key)
		}
	}
	l.keys = keys
	if len(out.long) > splices {
		out.hold(f.Held)
	}
	l.waiting[k] += out.size[k] - before
}

// uploaded records that the last piece of a body is in the batch.
func (l *link) uploaded(key bodyKey) {
	if !key.temporary {
		l.sent.add(key)
	}
}

// deferredFrames are the frames that wait for a large body, in order. The link's mu guards them.
type deferredFrames struct {
	list    []*deferredFrame
	streams map[stream]int  // number of frames in list
	bodies  map[bodyKey]int // likewise, for the large bodies that have an ID
	bytes   int             // of the frames, without their large bodies
	large   int             // bytes of the distinct large bodies
}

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

type deferredFrame struct {
	frame amqp.NodeFrame // from Keep
	kind  Kind
	bytes int // its part of deferredFrames.bytes

	large  *amqp.Attachment // the attachment that is sent in pieces; nil if none
	upload upload           // of large
}

// add defers a frame that needs the given bytes on the link, if there is room for it. large is as in deferredFrame.
func (q *deferredFrames) add(k Kind, f *amqp.NodeFrame, bytes int, large *amqp.Attachment, limit int) error {
	d := &deferredFrame{kind: k, bytes: bytes}
	if large != nil {
		d.upload = newUpload(large)
		d.bytes -= d.upload.left
	}
	fresh := large != nil && q.bodies[d.upload.key] == 0
	if q.bytes > 0 && q.bytes+d.bytes > limit || fresh && q.large > deferredMax*limit {
		return ErrBehind
	}
	d.frame = f.Keep()
	for i := range f.Attachments {
		if &f.Attachments[i] == large {
			d.large = &d.frame.Attachments[i]
		}
	}
	if q.list == nil {
		q.streams, q.bodies = map[stream]int{}, map[bodyKey]int{}
	}
	q.list = append(q.list, d)
	q.count(d, 1)
	return nil
}

// count adds d to the totals, or with sign -1 removes d from them.
func (q *deferredFrames) count(d *deferredFrame, sign int) {
	q.bytes += sign * d.bytes
	addCount(q.streams, streamOf(d.kind, &d.frame), sign)
	if key := d.upload.key; d.large != nil && addCount(q.bodies, key, sign) {
		q.large += sign * int(key.size)
	}
}

// addCount adds n to a count, and reports whether the key has thereby entered or left the map.
func addCount[K comparable](counts map[K]int, key K, n int) (changed bool) {
	was := counts[key]
	if was+n == 0 {
		delete(counts, key)
		return true
	}
	counts[key] = was + n
	return was == 0
}

// removeFirst removes and releases the first frame.
func (q *deferredFrames) removeFirst() {
	d := q.list[0]
	q.list[0], q.list = nil, q.list[1:]
	q.count(d, -1)
	d.frame.Release()
	if len(q.list) == 0 {
		*q = deferredFrames{}
	}
}

// advance adds the next piece of a large body to the writer's next batch, or the deferred frames that wait no longer.
func (l *link) advance() {
	for len(l.deferred.list) > 0 {
		d := l.deferred.list[0]
		if u := &d.upload; d.large != nil && l.sent.lacks(d.large) {
			before := l.out.size[d.kind]
			l.out.addPieces(d.kind, u, largePiece)
			l.out.hold(d.frame.Held)
			l.waiting[d.kind] += l.out.size[d.kind] - before
			if u.left > 0 {
				return
			}
			l.uploaded(u.key)
		}
		l.put(d.kind, &d.frame, d.large, d.upload.key)
		l.deferred.removeFirst()
	}
}

// receivedBodies is the receiver's table. The link's reader owns it.
type receivedBodies struct {
	bodies map[bodyKey]receivedBody
	arena  amqp.Arena
	next   []bodyKey // the attachments of the next frame
}

type receivedBody struct {
	content []byte       // the pieces so far
	buf     *amqp.Buffer // with a reference
}

var errAttachment = errors.New("malformed attachment")

// handle applies a frame of one of the kinds piece, attach and forget.
func (t *receivedBodies) handle(k Kind, frame []byte) error {
	if len(frame) < keySize || k != piece && len(frame)%keySize != 0 {
		return errAttachment
	}
	switch k {
	case piece:
		return t.addPiece(parseKey(frame), frame[keySize:])
	case attach:
		for b := range slices.Chunk(frame, keySize) {
			t.next = append(t.next, parseKey(b))
		}
	case forget:
		t.forget(parseKey(frame))
	}
	return nil
}

func (t *receivedBodies) addPiece(key bodyKey, piece []byte) error {
	b, begun := t.bodies[key]
	if key.size > MaxFrame || len(b.content)+len(piece) > int(key.size) {
		return errAttachment
	}
	if !begun {
		b.buf, b.content = t.arena.Take(int(key.size), nil)
		b.content = b.content[:0:key.size]
	}
	b.content = append(b.content, piece...)
	if t.bodies == nil {
		t.bodies = map[bodyKey]receivedBody{}
	}
	t.bodies[key] = b
	return nil
}

func (t *receivedBodies) forget(key bodyKey) {
	if b, ok := t.bodies[key]; ok {
		b.buf.Release(1)
		delete(t.bodies, key)
	}
	if len(t.bodies) == 0 {
		t.bodies = nil
		t.arena.Shrink()
	}
}

// withAttachments returns a copy of a frame's body in a buffer of its own, which has the announced attachments. The
// caller must release the buffer.
func (t *receivedBodies) withAttachments(body []byte) ([]byte, *amqp.Buffer, error) {
	buf := amqp.TightBuffer(len(body))
	for _, key := range t.next {
		b, ok := t.bodies[key]
		if !ok || len(b.content) < int(key.size) {
			buf.Release(1)
			return nil, nil, errAttachment
		}
		a := amqp.Attachment{Body: b.content}
		if !key.temporary {
			a.ID = key.id
		}
		buf.Attach(a, b.buf)
	}
	t.next = t.next[:0]
	n := copy(buf.Bytes(), body)
	return buf.Bytes()[:n:n], buf, nil
}

// close releases all bodies.
func (t *receivedBodies) close() {
	for key := range t.bodies {
		t.forget(key)
	}
}
