package args

import (
	"time"

	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/queue"
)

// Compact is the argument that turns compaction on for a stream.
const Compact = "x-compact"

// setTopic applies the settings of a Kafka topic to one of its streams. Arguments and policies take precedence.
func (r Resolved) setTopic(set *queue.Settings) {
	c := topicconfig.Of(r.args)
	if boolArg(r.args, Compact) || c.Cleans("compact") {
		set.Compaction = queue.Compaction{
			On:             true,
			DirtyRatio:     c.Ratio(topicconfig.MinDirtyRatio),
			DirtyBytes:     c.Number(topicconfig.SegmentBytes),
			DirtyAge:       millis(c.Number(topicconfig.SegmentTime)),
			MinLag:         millis(c.Number(topicconfig.MinLag)),
			MaxLag:         millis(c.Number(topicconfig.MaxLag)),
			KeepTombstones: millis(c.Number(topicconfig.DeleteRetention)),
		}
	}
	// With the argument alone, Kafka's default policy would delete the newest messages after a week.
	_, ownPolicy := c.Lookup(topicconfig.CleanupPolicy)
	if !c.Cleans("delete") || set.Compaction.On && !ownPolicy {
		return
	}
	if ms := c.Number(topicconfig.RetentionTime); set.MaxAge == 0 && ms >= 0 {
		set.MaxAge = max(millis(ms), time.Millisecond)
	}
	if bytes := c.Number(topicconfig.RetentionBytes); set.MaxBytes < 0 && bytes >= 0 {
		set.MaxBytes = bytes
	}
}

// topicMinInSync returns the min-in-sync for a topic's min.insync.replicas; 0 for Warren's default, which is safer than
// Kafka's. As in Kafka, it is at most the number of replicas, unless that is 0.
func (r Resolved) topicMinInSync(replicas int) int {
	c := topicconfig.Of(r.args)
	least := int(min(c.Number(topicconfig.MinInSync), 1<<16))
	if replicas > 0 {
		least = min(least, replicas)
	}
	if least <= 1 {
		return 0
	}
	return least
}
