// Package catalog is the file beside the message log that names the owner of each log. Package logs keeps the file
// up to date, and reads the file at startup.
//
// The definitions have the same facts, but the definitions can be lost, or replaced by an older version, while the
// messages stay. Then only the catalog tells whose messages a log has. The package records these facts; it does not
// decide what becomes of a log.
//
// The file is text. A line has a checksum, a log's number, its state, and its owner's kind, vhost and name. A later
// line replaces an earlier line for the same log. A damaged line costs only that log's name.
package catalog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"net/url"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// An Owner identifies a queue by what stays the same when the queue is declared again. The zero value is unknown.
type Owner struct{ Kind, VHost, Name string }

// The kinds of owners. A log can be used only by a queue of the kind that has written it. A protocol may add
// kinds for its system queues.
const (
	KindQueue        = "queue" // classic or quorum
	KindStream       = "stream"
	KindSubscription = "subscription"
	KindDelayed      = "delayed"
	KindIDs          = "deduplication"
	KindTransactions = "transactions"
)

// KindPartition returns the kind for a partition of a queue. The kind has the number of partitions too, because the
// keys of another number belong to other partitions.
func KindPartition(index, count int) string { return fmt.Sprintf("partition-%d-of-%d", index, count) }

// KindSubscriptionOf returns the kind for the partition of a subscription that reads a stream.
func KindSubscriptionOf(stream string) string {
	return KindSubscription + "-of-" + url.PathEscape(stream)
}

// IsSubscription reports whether a kind is that of a subscription, or of a partition of one.
func IsSubscription(kind string) bool { return strings.HasPrefix(kind, KindSubscription) }

// IsPartition reports whether a kind is that of one of several logs with the same name.
func IsPartition(kind string) bool { return strings.Contains(kind, "-of-") }

// IsSystem reports whether o is a system queue.
func (o Owner) IsSystem() bool {
	switch o.Kind {
	case "", KindQueue, KindStream, KindSubscription:
		return false
	}
	return !IsPartition(o.Kind)
}

// Subject returns the name of o in incidents.
func (o Owner) Subject() integrity.Subject {
	if o.IsSystem() {
		return integrity.Subject{VHost: o.VHost, Exchange: o.Name}
	}
	return integrity.Subject{VHost: o.VHost, Queue: o.Name}
}

// An Entry is what the catalog says about a log.
type Entry struct {
	Owner Owner
	State string
}

// The states of logs.
const (
	Defined     = "defined"     // the definitions had the owner when the line was written
	Quarantined = "quarantined" // the definitions did not have the owner
	Divergent   = "in-doubt"    // like Quarantined, but only the operator returns the messages
	Transient   = "transient"   // the owner is a queue of a cluster that is not durable
	Deleted     = "deleted"     // the owner is deleted, and a crash may keep the store from dropping the log
	Highest     = "highest"     // the log is gone, and the line only records that its number was used
)

// A File is the catalog on disk. Appended lines are not synced at once: the next start can derive them from the
// definitions. The caller serialises all calls. The zero File stores nothing.
type File struct {
	disk     machine.Disk
	path     string
	pending  []byte // lines that are not written yet
	lines    int    // in the file and in pending
	limit    int    // lines at which the file is rewritten without the obsolete lines
	outdated bool   // the file has a damaged line, or lacks a line
	unsynced bool   // a line with the state Deleted was added since the last sync
}

// Open makes c use the file at path, which need not exist. It returns the file's entries, by log.
func (c *File) Open(disk machine.Disk, path string) (map[uint64]Entry, error) {
	c.disk, c.path = disk, path
	entries := map[uint64]Entry{}
	data, err := disk.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return entries, nil
	}
	for line := range strings.Lines(string(data)) {
		c.lines++
		if log, e, ok := parseLine(line); ok {
			entries[log] = e
		} else {
			c.outdated = true
		}
	}
	return entries, err
}

// Read returns the entries of the file at path, and the number of its damaged lines. A last line without its end is
// not counted, because a crash may have interrupted the write.
func Read(disk machine.Disk, path string) (entries map[uint64]Entry, damaged int, err error) {
	data, err := disk.ReadFile(path)
	entries = map[uint64]Entry{}
	for line := range strings.Lines(string(data)) {
		if log, e, ok := parseLine(line); ok {
			entries[log] = e
		} else if strings.HasSuffix(line, "\n") {
			damaged++
		}
	}
	return entries, damaged, err
}

func appendLine(b []byte, log uint64, e Entry) []byte {
	text := fmt.Appendf(nil, "%d %s %s %q %q\n", log, e.State, e.Owner.Kind, e.Owner.VHost, e.Owner.Name)
	return fmt.Appendf(b, "%08x %s", crc32.ChecksumIEEE(text), text)
}

func parseLine(line string) (log uint64, e Entry, ok bool) {
	sum, text, _ := strings.Cut(line, " ")
	fields := strings.SplitN(text, " ", 4)
	want, err := strconv.ParseUint(sum, 16, 32)
	if err != nil || uint32(want) != crc32.ChecksumIEEE([]byte(text)) || len(fields) < 4 {
		return 0, e, false
	}
	vhost, _ := strconv.QuotedPrefix(fields[3]) // Unquote reports an error
	var errs [3]error
	e.State, e.Owner.Kind = fields[1], fields[2]
	log, errs[0] = strconv.ParseUint(fields[0], 10, 64)
	e.Owner.VHost, errs[1] = strconv.Unquote(vhost)
	e.Owner.Name, errs[2] = strconv.Unquote(strings.TrimSpace(fields[3][len(vhost):]))
	return log, e, errors.Join(errs[:]...) == nil
}

// Add adds a line, which Flush writes.
func (c *File) Add(log uint64, e Entry) {
	if c.path != "" {
		c.pending = appendLine(c.pending, log, e)
		c.lines++
		c.unsynced = c.unsynced || e.State == Deleted
	}
}

// Flush appends the added lines to the file, if there are any. rewriteDue reports that the caller should then Rewrite
// the file, because it is incomplete or has many obsolete lines.
func (c *File) Flush() (rewriteDue bool, err error) {
	if len(c.pending) == 0 {
		return false, nil
	}
	rewriteDue = c.outdated || c.lines > c.limit
	err = c.appendPending()
	c.pending, c.outdated = nil, c.outdated || err != nil
	return rewriteDue, err
}

// SyncDeletions makes the flushed lines with the state Deleted survive a power cut. If that fails, or if the file may
// lack such a line, the caller should Rewrite the file.
func (c *File) SyncDeletions() (rewriteDue bool) {
	if c.unsynced && !c.outdated {
		if _, err := c.disk.Stat(c.path); err != nil { // Open would create an empty file
			return true
		}
		f, err := c.disk.Open(c.path)
		c.unsynced = err != nil || errors.Join(f.Sync(), f.Close()) != nil
	}
	return c.unsynced
}

// Update makes the file have exactly entries. It writes nothing if the file is intact and found, the result of Open,
// equals entries.
func (c *File) Update(found, entries map[uint64]Entry) error {
	c.allow(len(entries))
	if !c.outdated && maps.Equal(entries, found) {
		return nil
	}
	return c.Rewrite(entries)
}

// Remove deletes the file.
func (c *File) Remove() error { return c.disk.Remove(c.path) }

// obsoleteLines is the number of lines that a catalog may have in addition to twice the number of lines that it needs.
const obsoleteLines = 4096

// allow sets the limit for a file that needs n lines.
func (c *File) allow(n int) { c.limit = 2*n + obsoleteLines }

// Rewrite replaces the file atomically.
func (c *File) Rewrite(entries map[uint64]Entry) error {
	if c.path == "" {
		return nil
	}
	var data []byte
	for log, e := range entries {
		data = appendLine(data, log, e)
	}
	c.outdated = true
	if err := machine.WriteFile(c.disk, c.path, data); err != nil {
		return err
	}
	c.pending, c.lines, c.outdated = nil, len(entries), false
	c.allow(len(entries))
	return nil
}

func (c *File) appendPending() error {
	f, err := c.disk.Open(c.path)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		_, err = f.WriteAt(c.pending, size)
	}
	return errors.Join(err, f.Close())
}
