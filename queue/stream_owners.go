package queue

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A Tracker is the user on whose behalf a stream keeps publishing ids and stored offsets. The zero Tracker changes the
// shared marks.
//
// In RabbitMQ a name has one value, which any reader or writer of the stream can replace. Here a user changes only a
// mark of its own, unless it is trusted with the shared one. It sees its own mark and the shared one. It does not
// see the mark of another user, who could otherwise make it skip messages by using the name first.
type Tracker struct {
	User   string // see MarkOwner
	Shares bool   // it changes the shared marks
}

// ownerMax is the most bytes of a mark's owner. An envelope has room for that many.
const ownerMax = 128

// TrackingOwner returns the Tracker.User for the name of a user: the name itself, unless that is very long.
func TrackingOwner(user string) string {
	if len(user) <= ownerMax {
		return user
	}
	sum := sha256.Sum256([]byte(user))
	return user[:ownerMax-2*len(sum)] + hex.EncodeToString(sum[:])
}

// Key returns the key by which t asks for a mark.
func (t Tracker) Key(kind chunk.Kind, reference string) chunk.Key {
	return chunk.Key{Kind: kind, Reference: reference, Owner: t.User}
}

// changes returns the key of the mark that t changes.
func (t Tracker) changes(kind chunk.Kind, reference string) chunk.Key {
	if t.Shares {
		return chunk.Key{Kind: kind, Reference: reference}
	}
	return t.Key(kind, reference)
}

// shared returns the key of the shared mark with the same name.
func shared(key chunk.Key) chunk.Key {
	key.Owner = ""
	return key
}

// lookup returns the committed value that the user key.Owner sees. Of two offsets that is the newer one, and of two
// publishing ids the higher one. If the name has no such value, Settings.SharedTracking lets the user inherit one.
func (st *stream) lookup(key chunk.Key) (value uint64, ok bool) {
	m := &st.writer.marks
	own, hasOwn := m.committed[key]
	common, hasCommon := m.committed[shared(key)]
	switch {
	case !hasOwn && !hasCommon:
		return st.inherited(key)
	case key.Kind == chunk.Sequence:
		return max(own.value, common.value), true
	case own.changedAt > common.changedAt:
		return own.value, true
	}
	return common.value, true
}

// highest returns the publishing id up to which the messages of the user key.Owner are duplicates, with uncommitted
// changes. Unlike lookup it never inherits, so a message that is repeated under new credentials is stored twice.
func (m *marks) highest(key chunk.Key) (id uint64, ok bool) {
	own, hasOwn := m.latest(key)
	common, hasCommon := m.latest(shared(key))
	return max(own, common), hasOwn || hasCommon
}

// inherited returns the value of the newest committed mark that any user has under the name of key, if the stream's
// users trust each other. Otherwise it reports that mark: the application may have got new credentials.
func (st *stream) inherited(key chunk.Key) (value uint64, ok bool) {
	m := &st.writer.marks
	// A group that has begun at offset 0 has a place, although it has no offset.
	begun := chunk.Key{Kind: chunk.Begun, Reference: key.Reference, Owner: key.Owner}
	if key.Kind == chunk.Offset && (m.has(begun) || m.has(shared(begun))) {
		return 0, false
	}
	owner, ok := m.newest[shared(key)]
	if !ok {
		return 0, false
	}
	if !st.q.state.set.SharedTracking {
		const effect = "name is stored only by another user, whose value counts only with the policy shared-tracking"
		user, name := strings.Clone(key.Owner), strings.Clone(key.Reference)
		st.account.Report(&st.q.cfg, Shortage{Effect: effect, User: user, Name: name})
		return 0, false
	}
	key.Owner = owner
	return m.committed[key].value, true
}

// Limits of a stream's marks, in bytes as a snapshot has them. They hold for publishing ids and for offsets separately,
// so that readers cannot take the room of publishers.
const (
	marksBytesMax = 4 << 20
	marksReserve  = 1 << 20  // the last part of marksBytesMax, for owners that have at most
	ownerBytesLow = 16 << 10 // this much
	alarmBytesMax = 256      // of an owner, for new offsets during an alarm: a consumer can still store its first

	markOverhead = 16  // bytes of a mark in a snapshot, besides its names
	markMemory   = 192 // approximate bytes of a mark in memory, besides those in a snapshot
)

// usage is the room that the marks of a stream take.
type usage struct {
	account *Account
	pools   [2]pool // see poolOf
	memory  int64   // bytes that are charged to account
}

// A pool counts the bytes of publishing ids, or of offsets.
type pool struct {
	bytes   int
	byOwner map[string]int
}

func (u *usage) poolOf(kind chunk.Kind) *pool {
	if kind == chunk.Sequence {
		return &u.pools[0]
	}
	return &u.pools[1]
}

func sizeOf(key chunk.Key) int { return len(key.Reference) + len(key.Owner) + markOverhead }

// encoded returns the approximate size of a snapshot, in bytes.
func (u *usage) encoded() int { return u.pools[0].bytes + u.pools[1].bytes }

// add counts a mark if sign is 1, and takes it back if sign is -1.
func (u *usage) add(key chunk.Key, sign int) {
	p, size := u.poolOf(key.Kind), sizeOf(key)
	if p.byOwner == nil {
		p.byOwner = map[string]int{}
	}
	p.bytes += sign * size
	p.byOwner[key.Owner] += sign * size
	if p.byOwner[key.Owner] == 0 {
		delete(p.byOwner, key.Owner)
	}
	memory := int64(sign * (size + markMemory))
	u.memory += memory
	u.account.Track(memory)
}

// limitFor returns the Shortage.Limit that keeps a new mark out; "" if there is room.
func (u *usage) limitFor(key chunk.Key) string {
	p, size := u.poolOf(key.Kind), sizeOf(key)
	owners := p.byOwner[key.Owner]
	held := int64(owners + owners/markOverhead*markMemory) // the most memory that the owner's marks can take
	switch {
	case p.bytes+size > marksBytesMax:
		return LimitOfQueue
	case p.bytes+size > marksBytesMax-marksReserve && owners > ownerBytesLow:
		return LimitOfUser
	case key.Kind != chunk.Sequence && owners > alarmBytesMax && u.account.Blocked(): // publishers are blocked anyway
		return LimitOfAlarm
	case !u.account.MayTrack(held, int64(size+markMemory)):
		return LimitOfNode
	}
	return ""
}

// admitMark reports whether t may change a mark: it exists, or there is room for it. A refusal is reported.
func (st *stream) admitMark(t Tracker, key chunk.Key) bool {
	m := &st.writer.marks
	if m.has(key) {
		return true
	}
	limit := m.usage.limitFor(key)
	if limit == "" {
		return true
	}
	effect := "offset under a new name is not stored"
	if key.Kind == chunk.Sequence {
		effect = "messages of a publisher with a new name are refused"
	}
	st.account.Report(&st.q.cfg, Shortage{effect, limit, strings.Clone(t.User), strings.Clone(key.Reference)})
	return false
}
