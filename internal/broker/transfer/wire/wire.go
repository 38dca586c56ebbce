// Package wire has what a broker and mqctl exchange for a backup or a restore: the JSON of the API's calls, and the
// encoding of a log's records. The blocks of a backup have the same encoding, so it never changes within a version of
// the format. docs/reference/backup-format.md describes that format. The package does no I/O of its own.
//
// All names and definitions have passed through definitions.Escape.
package wire

import (
	"encoding/json"
	"fmt"

	"github.com/warrenmq/warren/internal/broker/catalog"
)

// The kinds of logs that protocols have added to those of package catalog, and for which mqctl has rules.
const (
	KindMQTT     = "mqtt"
	KindKafka    = "kafka"    // consumer groups
	KindRocketMQ = "rocketmq" // likewise
)

// An Owner is the queue, partition or exchange that a log belongs to.
type Owner struct {
	VHost string `json:"vhost"`
	Kind  string `json:"kind"`
	Name  string `json:"name"`
}

// IsExchange reports whether Name is the name of an exchange.
func (o Owner) IsExchange() bool { return catalog.Owner{Kind: o.Kind}.IsSystem() }

// CanMerge reports whether a restore can add the contents of the log to an exchange that exists.
func (o Owner) CanMerge() bool {
	return o.IsExchange() && o.Kind != catalog.KindIDs && o.Kind != catalog.KindTransactions
}

// IsPartition reports whether the log is one of several with the same Name.
func (o Owner) IsPartition() bool { return catalog.IsPartition(o.Kind) }

// Whole returns the same value for all logs of one queue.
func (o Owner) Whole() Owner {
	if !o.IsExchange() {
		o.Kind = catalog.KindQueue
	}
	return o
}

// String names the queue or the exchange for a person.
func (o Owner) String() string {
	if o.IsExchange() {
		return fmt.Sprintf("exchange '%s' in vhost '%s'", o.Name, o.VHost)
	}
	return fmt.Sprintf("queue '%s' in vhost '%s'", o.Name, o.VHost)
}

// A Log is the log of a durable queue in a running broker.
type Log struct {
	Owner
	Number uint64 `json:"number"`          // never used for another log of the same broker
	Node   string `json:"node"`            // the leader, or in a restore the first node with the log; "": none
	Start  uint64 `json:"start,omitempty"` // of a subscription: the offset at which it began
	Origin Origin `json:"origin,omitzero"` // of a stream

	// Merge says that no queue is to open the log of a restore: see Merge. The Plan sets Into to the number of the
	// exchange's present log, if there is one.
	Merge bool   `json:"merge,omitempty"`
	Into  uint64 `json:"into,omitempty"`
}

// An Origin says where a stream was created. A restore keeps it, and with it the id of the stream's topic.
type Origin struct {
	ClusterID string `json:"cluster_id"`
	Number    uint64 `json:"number"`
}

// Contents are all that a broker has for a backup.
type Contents struct {
	Version        string          `json:"warren_version"`
	ClusterVersion int             `json:"cluster_version"` // no record needs a later version
	Cluster        string          `json:"cluster_name"`
	ClusterID      string          `json:"cluster_id"`
	Definitions    json.RawMessage `json:"definitions"`
	Logs           []Log           `json:"logs"` // in the order of their numbers
}

// The steps of a backup, in their order. queue/snapshot.go explains the last three.
const (
	StepList  = "list"
	StepBegin = "begin"
	StepCut   = "cut"
	StepEnd   = "end"
)

// A State is the result of a step for one log.
type State struct {
	Error string `json:"error,omitempty"` // the step has failed; the other fields are not set
	// Epoch identifies the numbering of the records. While it stays the same, a number always belongs to the same
	// record.
	Epoch string  `json:"epoch,omitempty"`
	Live  Numbers `json:"live,omitempty"`  // after StepEnd: the records of the tail
	Bytes int64   `json:"bytes,omitempty"` // about the size of the live records, after StepList

	// after StepCut
	Messages   int64             `json:"messages,omitempty"`
	Transient  int64             `json:"transient,omitempty"` // further messages, which no backup can have
	Deliveries map[uint64]uint32 `json:"deliveries,omitempty"`

	Delivered uint64 `json:"delivered,omitempty"` // after StepEnd: messages up to this number may have been delivered
}

// A Read asks for the live records with numbers from From to To. The answer ends once MaxBytes are read.
type Read struct {
	Log      uint64 `json:"log"`
	Epoch    string `json:"epoch"`
	Tail     bool   `json:"tail"` // from the tail of the snapshot
	From     uint64 `json:"from"`
	To       uint64 `json:"to"`
	MaxBytes int    `json:"max_bytes"`
}

// A Restore is what a restore is to add to a broker.
type Restore struct {
	ClusterVersion int             `json:"cluster_version"` // as in Contents
	Definitions    json.RawMessage `json:"definitions"`
	// Logs are the logs that are to be uploaded. The partitions of a queue are in order, and none is left out. Number
	// and Node come from the Plan.
	Logs []Log `json:"logs"`
	// Refused are the errors of the Plan that the user has accepted. Any other refusal fails the commit.
	Refused []string `json:"refused,omitempty"`
}

// A Plan is a broker's answer to a Restore.
type Plan struct {
	ID   uint64 `json:"id,omitempty"`   // 0 after a dry run, and if there are conflicts
	Logs []Log  `json:"logs,omitempty"` // those of the Restore, with their numbers and nodes

	Merges bool `json:"merges,omitempty"` // the broker knows Log.Merge

	// The restore cannot begin while there are conflicts.
	Existing []Owner  `json:"existing,omitempty"` // queues, and exchanges with logs, whose names are taken
	Affected []string `json:"affected,omitempty"` // existing queues to which new policies would apply

	Refused []string `json:"refused,omitempty"` // errors of the definitions that would be left out
	Unused  []Owner  `json:"unused,omitempty"`  // the logs of these definitions
	Kept    []string `json:"kept,omitempty"`    // existing definitions that stay in place of different ones
	Added   []string `json:"added,omitempty"`   // new definitions that may concern existing clients or exchanges
	// MaxLengths are the length limits that make the queues of Logs drop messages; -1: none.
	MaxLengths []int64 `json:"max_lengths,omitempty"`
}

// A Seal completes the upload of a log.
type Seal struct {
	Log        uint64            `json:"log"`
	Records    uint64            `json:"records"` // the number that the log must have
	Deliveries map[uint64]uint32 `json:"deliveries,omitempty"`
	Delivered  uint64            `json:"delivered,omitempty"`
}

// A Merge asks the node of a sealed log to add the log's contents to their exchange. Nothing is replaced.
//
// A log is merged in two steps. The state of the restored queues comes before the commit, so that no client meets a
// topic without its offsets. The messages come after the commit, because they need their destinations.
type Merge struct {
	Log      Log  `json:"log"`      // from the Plan
	Messages bool `json:"messages"` // the step
	// Partial says that only what belongs to Queues is wanted.
	Partial bool     `json:"partial"`
	Queues  []Target `json:"queues"` // all restored queues of the vhost
}

// A Target is a queue of a restore.
type Target struct {
	Name     string `json:"name"`
	InBackup string `json:"in_backup"`        // its name there
	Number   uint64 `json:"number,omitempty"` // of its log, if it has one
}

// Merged is the result of a Merge.
type Merged struct {
	NoVHost  bool     `json:"no_vhost,omitempty"` // nothing is done: repeat the step after the commit
	Messages int64    `json:"messages,omitempty"` // that were added
	LeftOut  []string `json:"left_out,omitempty"` // each with the reason
}

// Syncing describes the restored logs that are not ready.
type Syncing struct {
	Logs int      `json:"logs"`           // the number of logs that a running mirror lacks
	Down []uint64 `json:"down,omitempty"` // the logs without a leader
}

// HasOffsets reports whether the log has the offsets that groups have committed in streams.
func (o Owner) HasOffsets() bool { return o.Kind == KindKafka || o.Kind == KindRocketMQ }
