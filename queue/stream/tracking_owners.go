package stream

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// ownerMax is the most bytes of a tracking record's owner. A command has room for that many.
const ownerMax = 128

// TrackingOwner returns the queue.Tracker.User for the name of a user: the name itself, unless the name is very long.
func TrackingOwner(user string) string {
	if len(user) <= ownerMax {
		return user
	}
	sum := sha256.Sum256([]byte(user))
	return user[:ownerMax-2*len(sum)] + hex.EncodeToString(sum[:])
}

// keyOf returns the key by which t asks for a tracking record.
func keyOf(t queue.Tracker, kind chunk.Kind, reference string) chunk.Key {
	return chunk.Key{Kind: kind, Reference: reference, Owner: t.User}
}

// keyChangedBy returns the key of the tracking record that t changes.
func keyChangedBy(t queue.Tracker, kind chunk.Kind, reference string) chunk.Key {
	if t.Shares {
		return chunk.Key{Kind: kind, Reference: reference}
	}
	return keyOf(t, kind, reference)
}

// shared returns the key of the shared tracking record with the same name.
func shared(key chunk.Key) chunk.Key {
	key.Owner = ""
	return key
}

// lookup returns the committed value that the user key.Owner sees. Of two offsets the user sees the newer offset, and
// of two publishing ids the higher id. If the name has no such value, Settings.SharedTracking lets the user inherit a
// value.
func (st *Stream) lookup(key chunk.Key) (value uint64, ok bool) {
	tr := &st.writer.tracking
	own, hasOwn := tr.committed[key]
	common, hasCommon := tr.committed[shared(key)]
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
func (tr *tracking) highest(key chunk.Key) (id uint64, ok bool) {
	own, hasOwn := tr.latest(key)
	common, hasCommon := tr.latest(shared(key))
	return max(own, common), hasOwn || hasCommon
}

// inherited returns the value of the newest committed tracking record that any user has under the name of key, if the
// stream's users trust each other. Otherwise it reports that tracking record: the application may have got new
// credentials.
func (st *Stream) inherited(key chunk.Key) (value uint64, ok bool) {
	tr := &st.writer.tracking
	// A group that has begun at offset 0 has a place, although it has no offset.
	begun := chunk.Key{Kind: chunk.Begun, Reference: key.Reference, Owner: key.Owner}
	if key.Kind == chunk.Offset && (tr.has(begun) || tr.has(shared(begun))) {
		return 0, false
	}
	owner, ok := tr.newest[shared(key)]
	if !ok {
		return 0, false
	}
	if !st.host.Settings().SharedTracking {
		const effect = "name is stored only by another user, whose value counts only with the policy shared-tracking"
		user, name := strings.Clone(key.Owner), strings.Clone(key.Reference)
		st.account.Report(st.host.Config(), queue.Shortage{Effect: effect, User: user, Name: name})
		return 0, false
	}
	key.Owner = owner
	return tr.committed[key].value, true
}

// Limits of a stream's tracking records, in bytes as a snapshot has them. They hold for publishing ids and for offsets
// separately, so that readers cannot take the room of publishers.
const (
	trackingBytesMax = 4 << 20
	trackingReserve  = 1 << 20  // the last part of trackingBytesMax, for owners that have at most
	ownerBytesLow    = 16 << 10 // this much
	alarmBytesMax    = 256      // of an owner, for new offsets during an alarm: a consumer can still store its first

	recordOverhead = 16  // bytes of a record in a snapshot, besides its names
	recordMemory   = 192 // approximate bytes of a record in memory, besides those in a snapshot
)

// usage is the room that the tracking records of a stream take.
type usage struct {
	account *queue.Account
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

func sizeOf(key chunk.Key) int { return len(key.Reference) + len(key.Owner) + recordOverhead }

// encoded returns the approximate size of a snapshot, in bytes.
func (u *usage) encoded() int { return u.pools[0].bytes + u.pools[1].bytes }

// add counts a tracking record if sign is 1, and takes it back if sign is -1.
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
	memory := int64(sign * (size + recordMemory))
	u.memory += memory
	u.account.Track(memory)
}

// limitFor returns the Shortage.Limit that keeps a new tracking record out; "" if there is room.
func (u *usage) limitFor(key chunk.Key) string {
	p, size := u.poolOf(key.Kind), sizeOf(key)
	owners := p.byOwner[key.Owner]
	held := int64(owners + owners/recordOverhead*recordMemory) // the most memory that the owner's records can take
	switch {
	case p.bytes+size > trackingBytesMax:
		return queue.LimitOfQueue
	case p.bytes+size > trackingBytesMax-trackingReserve && owners > ownerBytesLow:
		return queue.LimitOfUser
	case key.Kind != chunk.Sequence && owners > alarmBytesMax && u.account.Blocked():
		return queue.LimitOfAlarm // only for offsets, because the alarm blocks publishers anyway
	case !u.account.MayTrack(held, int64(size+recordMemory)):
		return queue.LimitOfNode
	}
	return ""
}

// admitTracking reports whether t may change a tracking record: it exists, or there is room for it. A refusal is
// reported.
func (st *Stream) admitTracking(t queue.Tracker, key chunk.Key) bool {
	tr := &st.writer.tracking
	if tr.has(key) {
		return true
	}
	limit := tr.usage.limitFor(key)
	if limit == "" {
		return true
	}
	effect := "offset under a new name is not stored"
	if key.Kind == chunk.Sequence {
		effect = "messages of a publisher with a new name are refused"
	}
	user, name := strings.Clone(t.User), strings.Clone(key.Reference)
	st.account.Report(st.host.Config(), queue.Shortage{Effect: effect, Limit: limit, User: user, Name: name})
	return false
}
