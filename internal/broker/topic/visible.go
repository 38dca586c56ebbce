package topic

import (
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
)

// VisibleTo reports whether the user has any permission for any partition of t.
func (t *Topic) VisibleTo(a broker.Access) bool {
	return slices.ContainsFunc(t.Partitions, func(q *broker.Queue) bool { return q != nil && MaySee(a, q.Name()) })
}

// MayLearnOfAbsence reports whether the user may be told that no topic has a name. Other users get the refusal that
// they would get for a topic, so that they cannot find out which topics exist.
func MayLearnOfAbsence(a broker.Access, name string) bool {
	return MaySee(a, name) || MaySee(a, PartitionName(name, 0))
}

// MaySee reports whether the user has any permission for a stream.
func MaySee(a broker.Access, stream string) bool {
	return a.MayRead(auth.Queue, stream) == nil || a.MayWrite(auth.Queue, stream) == nil ||
		a.MayConfigure(auth.Queue, stream) == nil
}
