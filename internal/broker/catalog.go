package broker

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/integrity"
)

// The catalog is a file beside the message log that names the owner of each log. The definitions have the same facts,
// but they can be lost or replaced by older ones while the messages stay. Then only the catalog tells whose messages a
// log has.
//
// The file is text. A line has a checksum, a log's number, its state, and its owner's kind, vhost and name. A later
// line replaces an earlier one for the same log. A damaged line costs only that log's name.

// A logOwner identifies a queue by what stays the same when the queue is declared again. The zero value is unknown.
type logOwner struct{ kind, vhost, name string }

// The kinds of owners. A log can be used only by a queue of the kind that has written it.
const (
	kindQueue        = "queue" // classic or quorum
	kindStream       = "stream"
	kindSubscription = "subscription"
	kindDelayed      = "delayed"
	kindIDs          = "deduplication"
	kindTransactions = "transactions"
)

// logOwner returns the identity of q in the catalog. It may be called before q is opened.
func (q *Queue) logOwner() logOwner {
	o := logOwner{kindQueue, q.vhost.Name, q.target.Name}
	switch {
	case q.target.Stream:
		o.kind = kindStream
	case q.target.Subscription:
		o.kind = kindSubscription
	case q.held == nil:
	case q.held.spec.Type == exchange.DeduplicationType:
		o.kind, o.name = kindIDs, q.held.spec.Name
	case q.held.spec.Type == exchange.TransactionsType:
		o.kind, o.name = kindTransactions, q.held.spec.Name
	default:
		o.kind, o.name = kindDelayed, q.held.spec.Name
	}
	return o
}

// subject returns the name of o in incidents.
func (o logOwner) subject() integrity.Subject {
	switch o.kind {
	case kindDelayed, kindIDs, kindTransactions:
		return integrity.Subject{VHost: o.vhost, Exchange: o.name}
	}
	return integrity.Subject{VHost: o.vhost, Queue: o.name}
}

// A catalogEntry is what the catalog says about a log.
type catalogEntry struct {
	owner logOwner
	state string
}

// catalogEntry returns the entry for the log of q.
func (q *Queue) catalogEntry() catalogEntry {
	if q.target.Durable || q.held != nil {
		return catalogEntry{q.logOwner(), stateDefined}
	}
	return catalogEntry{q.logOwner(), stateTransient}
}

// The states of logs.
const (
	stateDefined     = "defined"     // the definitions had the owner when the line was written
	stateQuarantined = "quarantined" // they did not
	stateInDoubt     = "in-doubt"    // like stateQuarantined, but only the operator returns the messages
	stateTransient   = "transient"   // the owner is a queue of a cluster that is not durable
	stateHighest     = "highest"     // the log is gone, and the line only records that its number was used
)

// A catalog is the file. Only its rewrites are synced: an appended line that a power cut takes is written again at the
// next start, from the definitions.
type catalog struct {
	path     string // "": there is no file
	pending  []byte // lines that are not written yet
	lines    int    // in the file and in pending
	limit    int    // lines at which the file is rewritten without the obsolete ones
	outdated bool   // the file has a damaged line, or lacks one
}

// read returns the entries of the file, by log.
func (c *catalog) read() (map[uint64]catalogEntry, error) {
	entries := map[uint64]catalogEntry{}
	data, err := os.ReadFile(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return entries, nil
	}
	for line := range strings.Lines(string(data)) {
		c.lines++
		if log, e, ok := parseCatalogLine(line); ok {
			entries[log] = e
		} else {
			c.outdated = true
		}
	}
	return entries, err
}

func appendCatalogLine(b []byte, log uint64, e catalogEntry) []byte {
	text := fmt.Appendf(nil, "%d %s %s %q %q\n", log, e.state, e.owner.kind, e.owner.vhost, e.owner.name)
	return fmt.Appendf(b, "%08x %s", crc32.ChecksumIEEE(text), text)
}

func parseCatalogLine(line string) (log uint64, e catalogEntry, ok bool) {
	sum, text, _ := strings.Cut(line, " ")
	fields := strings.SplitN(text, " ", 4)
	want, err := strconv.ParseUint(sum, 16, 32)
	if err != nil || uint32(want) != crc32.ChecksumIEEE([]byte(text)) || len(fields) < 4 {
		return 0, e, false
	}
	vhost, _ := strconv.QuotedPrefix(fields[3]) // Unquote reports an error
	var errs [3]error
	e.state, e.owner.kind = fields[1], fields[2]
	log, errs[0] = strconv.ParseUint(fields[0], 10, 64)
	e.owner.vhost, errs[1] = strconv.Unquote(vhost)
	e.owner.name, errs[2] = strconv.Unquote(strings.TrimSpace(fields[3][len(vhost):]))
	return log, e, errors.Join(errs[:]...) == nil
}

// add adds a line, which flush writes.
func (c *catalog) add(log uint64, e catalogEntry) {
	if c.path != "" {
		c.pending = appendCatalogLine(c.pending, log, e)
		c.lines++
	}
}

// flush appends the pending lines to the file.
func (c *catalog) flush() error {
	err := writeFile(c.path, os.O_APPEND, c.pending)
	c.pending, c.outdated = nil, c.outdated || err != nil
	return err
}

// obsoleteLines is the number of lines that a catalog may have beyond twice those that it needs.
const obsoleteLines = 4096

// allow sets the limit for a file that needs n lines.
func (c *catalog) allow(n int) { c.limit = 2*n + obsoleteLines }

// rewrite replaces the file atomically.
func (c *catalog) rewrite(entries map[uint64]catalogEntry) error {
	if c.path == "" {
		return nil
	}
	var data []byte
	for log, e := range entries {
		data = appendCatalogLine(data, log, e)
	}
	c.outdated = true
	if err := writeFile(c.path+".new", os.O_TRUNC|os.O_SYNC, data); err != nil {
		return err
	}
	if err := os.Rename(c.path+".new", c.path); err != nil {
		return err
	}
	c.pending, c.lines, c.outdated = nil, len(entries), false
	c.allow(len(entries))
	dir, err := os.Open(filepath.Dir(c.path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func writeFile(name string, flag int, data []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|flag, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}
