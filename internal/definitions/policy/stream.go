package policy

import (
	"maps"
	"slices"
)

// Limits of a stream's sizes in bytes, for policies and arguments alike.
const (
	MaxSegmentSize = 3_000_000_000
	MinFilterSize  = 16
	MaxFilterSize  = 255
)

var (
	// streamKeys are the settings of streams for which a policy replaces the argument.
	streamKeys = []string{
		"max-length-bytes", "max-age", "stream-max-segment-size-bytes", "stream-filter-size-bytes",
		"initial-cluster-size", "queue-leader-locator", "subscription-hold-bytes", "shared-tracking",
	}
	// placementKeys decide where the replicas of a stream are, and how many must have a message.
	placementKeys = []string{"ha-mode", "ha-params", "min-in-sync", "ha-disk-sync"}
	// toleratedKeys are the other keys with which a policy applies to streams, besides those of federation. The last
	// three have no effect there.
	toleratedKeys = []string{
		"consumer-timeout", "flush", "min-in-sync", "ha-disk-sync", "max-deliver-rate", DeclareMismatch,
		"alternate-exchange", "queue-version", "super-stream-routing",
	}
)

// Overrides reports whether a policy's value for key replaces the argument of an object of kind k, even if the policy
// has the looser limit.
func (k Kind) Overrides(key string) bool { return k == Stream && slices.Contains(streamKeys, key) }

// findNonStreamKey returns a key that keeps p from applying to streams, or "". As in RabbitMQ, a policy that was
// written for other types of queue must not truncate a stream with its max-length-bytes. The ha- keys also exclude a
// policy, unless p is for streams only.
func (p *Policy) findNonStreamKey() string {
	for _, key := range slices.Sorted(maps.Keys(p.Definition)) {
		switch {
		case slices.Contains(streamKeys, key), slices.Contains(toleratedKeys, key):
		case slices.Contains(federationKeys, key):
		case slices.Contains(mirrorKeys, key) && p.ApplyTo == "streams":
		default:
			return key
		}
	}
	return ""
}

// Placed returns a policy for Merge: the definition of p, with the placement of placing. Either may be nil.
func Placed(p, placing *Policy) *Policy {
	if placing == nil || placing == p {
		return p
	}
	d := make(map[string]any)
	if p != nil {
		maps.Copy(d, p.Definition)
	}
	delete(d, "ha-params") // it belongs to p's mode
	for _, key := range placementKeys {
		if v, ok := placing.Definition[key]; ok {
			d[key] = v
		}
	}
	return &Policy{Definition: d}
}
