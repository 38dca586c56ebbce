package backup

import (
	"encoding/json"
	"fmt"
	"iter"
	"time"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
)

// Format is the version of the format that this program writes. It must be raised if an earlier program would misread
// a backup. This program reads all earlier formats.
const Format = 1

// A Manifest describes one backup.
type Manifest struct {
	Format         int       `json:"format"`
	ID             string    `json:"id"`
	Began          time.Time `json:"began"`
	Ended          time.Time `json:"ended"`
	Version        string    `json:"warren_version"`
	ClusterVersion int       `json:"cluster_version"`
	Cluster        string    `json:"cluster_name"`
	ClusterID      string    `json:"cluster_id"`
	Scope          Scope     `json:"scope"`
	Recipient      string    `json:"recipient,omitempty"` // the public key to which all its blocks are encrypted
	Added          int64     `json:"added_bytes"`         // of the blocks that no earlier backup had

	Definitions json.RawMessage `json:"definitions"`
	Logs        []*Log          `json:"logs"` // a stream comes before its subscriptions; partitions are in order
}

// A Scope is the part of a broker that a backup covers. The zero Scope is the whole broker.
type Scope struct {
	VHost string `json:"vhost,omitempty"`
	Queue string `json:"queue,omitempty"` // a regular expression for the names of queues, and of exchanges with logs
}

// A series is the backups that replace each other: those of the same part of the same broker.
type series struct {
	clusterID string
	scope     Scope
}

func (m *Manifest) series() series { return series{m.ClusterID, m.Scope} }

// A Log is the log of one queue, partition or exchange in a backup.
type Log struct {
	wire.Owner
	Start  uint64      `json:"start,omitempty"` // as in wire.Log
	Origin wire.Origin `json:"origin,omitzero"` // likewise
	Epoch  string      `json:"epoch,omitempty"` // as in wire.State, like the next four fields

	Messages   int64             `json:"messages,omitempty"`
	Transient  int64             `json:"transient,omitempty"`
	Delivered  uint64            `json:"delivered,omitempty"`
	Deliveries map[uint64]uint32 `json:"deliveries,omitempty"`

	Blocks     []*Block `json:"blocks,omitempty"`     // in the order of their numbers, which do not overlap
	Missing    string   `json:"missing,omitempty"`    // why the backup lacks the whole log
	Unreadable uint64   `json:"unreadable,omitempty"` // records that the broker could not read
}

// A Block is an object with records of one log.
type Block struct {
	Name    string       `json:"name"`
	Size    int64        `json:"size"`     // of the object, in bytes
	RawSize int          `json:"raw_size"` // of the records
	Digest  string       `json:"xxh3"`     // of the records: XXH3 with 128 bits, in hexadecimal
	First   uint64       `json:"first"`    // number of the first record
	Last    uint64       `json:"last"`
	Records uint64       `json:"records"`
	Live    wire.Numbers `json:"live"` // the records that belong to this backup
}

// A Summary is what a list says about a backup.
type Summary struct {
	Queues    int
	Messages  int64
	Transient int64 // further messages that the broker had, in memory only
	Bytes     int64 // of its blocks, which it may share with other backups
	Complete  bool  // no log is missing, and no record was unreadable
}

// Summary adds the logs up.
func (m *Manifest) Summary() Summary {
	s, queues := Summary{Complete: true}, map[wire.Owner]bool{}
	for _, l := range m.Logs {
		if !l.IsExchange() && l.Missing == "" {
			queues[l.Whole()] = true
		}
		s.Messages += l.Messages
		s.Transient += l.Transient
		s.Complete = s.Complete && l.Missing == "" && l.Unreadable == 0
	}
	for _, b := range m.blocks() {
		s.Bytes += b.Size
	}
	s.Queues = len(queues)
	return s
}

// blocks yields all blocks, each with its log.
func (m *Manifest) blocks() iter.Seq2[*Log, *Block] {
	return func(yield func(*Log, *Block) bool) {
		for _, l := range m.Logs {
			for _, b := range l.Blocks {
				if !yield(l, b) {
					return
				}
			}
		}
	}
}

// valid reports whether a manifest that was read is safe to use. A name must not lead out of the repository.
func (m *Manifest) valid() bool {
	for _, l := range m.Logs {
		if l == nil {
			return false
		}
		var last uint64
		for _, b := range l.Blocks {
			if b == nil || !blockName.MatchString(b.Name) || !b.Live.Valid() || b.Live.First() <= last ||
				b.RawSize < 0 || b.RawSize > objectMax {
				return false
			}
			last = b.Live.Last()
		}
	}
	return true
}

// Gaps describes what a backup lacks, with a line for each log. It is nil for a complete backup.
func (m *Manifest) Gaps() (lines []string) {
	for _, l := range m.Logs {
		if l.Missing != "" {
			lines = append(lines, fmt.Sprintf("%s is missing: %s", l.Owner, l.Missing))
		} else if l.Unreadable > 0 {
			lines = append(lines, fmt.Sprintf("%s has records that the broker cannot read (%d); see 'mqctl verify'",
				l.Owner, l.Unreadable))
		}
	}
	return lines
}
