package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/warrenmq/warren/internal/machine"
)

// An AuditReport is the result of Audit.
type AuditReport struct {
	New      bool           // there is no store in the directory
	Messages map[uint64]int // live messages, by queue; without marks and changelog records
	Bytes    int64          // that were read from segments and extents
	Losses   []Loss
	Faults   []Fault // faults of files; if a fault has taken messages of known queues, Losses has them too
	// Harmless has the files with damaged records that are not needed: settled messages, and records that the footer
	// replaces.
	Harmless []string
}

// A Loss counts the live records of one queue that one file can no longer supply.
type Loss struct {
	Queue      uint64
	File       string // the store's directory, if Missing is set
	Unreadable int    // messages
	Metadata   int    // unreadable marks and changelog records
	Missing    int    // an upper bound: see Queue.Missing
}

var (
	errGone         = errors.New("the file is missing")
	errCopyDamaged  = errors.New("the file is damaged")
	errManifestLost = errors.New("no current manifest is left: acknowledged messages may return")
	errFooterLost   = errors.New("the footer of the file is damaged or cut off")
	errUnknownLoss  = errors.New("records are damaged or cut off, and may have been messages of any queue")
	errSettlement   = errors.New("a record of acknowledgements is damaged: acknowledged messages may return")
)

// Audit reads all records of the store in dir, which must not be open, and reports the damage. It changes nothing in
// dir. The indexes of deep queues spill to a file in tempDir. progress gets the bytes read and the bytes to read, after
// each file. An error means that the audit is incomplete.
func Audit(dir, tempDir string, opt Options, progress func(done, total int64)) (*AuditReport, error) {
	a := audit{recovery: newRecovery(readOnlyFS{machine.OS.Disk}, dir, opt)}
	a.s.scratch.fs, a.s.scratch.name = machine.OS.Disk, tempDir+"/scratch"
	defer a.close()
	if err := a.load(); err != nil {
		return nil, fmt.Errorf("read the message log: %w", err)
	}
	if a.report.New {
		return &AuditReport{New: true}, nil
	}
	a.checkManifests()
	a.addRecoveryDamage()
	files := slices.Concat(a.s.extents, a.s.log)
	var total int64
	for _, f := range files {
		total += f.end
	}
	for _, f := range files {
		a.checkMetadata(f)
		if err := a.checkRecords(f); err != nil {
			a.fault(f.name, err)
		}
		a.result.Bytes += f.end
		progress(a.result.Bytes, total)
	}
	a.countMessages()
	return &a.result, nil
}

// An audit continues a recovery that has loaded the store.
type audit struct {
	*recovery
	result AuditReport
}

// close closes all files. None of them has data to save, so errors do not matter.
func (a *audit) close() {
	a.recovery.close()
	if f := a.s.scratch.f; f != nil {
		f.Close()
	}
}

// fault reports a fault of a file, unless that repeats the previous report.
func (a *audit) fault(file string, err error) {
	f, all := Fault{File: file, Err: err}, a.result.Faults
	if len(all) == 0 || all[len(all)-1] != f {
		a.result.Faults = append(all, f)
	}
}

// checkManifests checks both copies of the manifest. Their generations may differ after a crash.
func (a *audit) checkManifests() {
	for i, f := range a.s.cleaner.manifest.files {
		name := a.s.dir + "/" + manifestNames[i]
		if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
			a.fault(name, errGone)
		} else if size, err := f.Size(); err == nil && size < manifestRoom {
			a.fault(name, errShortened)
		} else if _, err := readManifest(f); err != nil {
			a.fault(name, errCopyDamaged)
		}
	}
	if a.report.ManifestLost {
		a.fault(a.s.dir, errManifestLost)
	}
}

// addRecoveryDamage reports the missing messages, and the faults that belong to no queue. The report of the recovery
// also counts damaged messages that a later record settles. So unreadable messages are left to checkRecords.
func (a *audit) addRecoveryDamage() {
	for _, d := range a.report.Damaged {
		switch {
		case d.Inexact:
			a.result.Losses = append(a.result.Losses, Loss{Queue: d.Queue, File: d.File, Missing: d.Messages})
		case !d.Known && d.Err == ErrDamaged:
			a.fault(d.File, errUnknownLoss)
		case !d.Known:
			a.fault(d.File, d.Err)
		}
	}
	slices.SortFunc(a.result.Losses, func(x, y Loss) int { return cmp.Compare(x.Queue, y.Queue) })
}

// checkMetadata checks the head and the footer of f, and the settlements that recovery has read in place of a footer.
func (a *audit) checkMetadata(f *file) {
	if h, err := f.checkHead(); err != nil {
		if f.end > dataStart { // otherwise a crash may have interrupted the write of the head
			a.fault(f.name, err)
		}
	} else if h.end != 0 {
		if _, err := readFooter(direct{f.f}, &h); err != nil {
			a.fault(f.name, errFooterLost)
		}
	}
	for _, d := range a.scans[f] {
		if d.fault && d.isRecord() && !d.header.isMessage() {
			a.fault(f.name, errSettlement)
		}
	}
}

// checkRecords reads the records of f in the order of the file. That is much faster than Queue.Verify for each queue,
// because the queues are interleaved. The footer then tells what the damaged parts have held.
func (a *audit) checkRecords(f *file) error {
	sc := scanner{f: direct{f.f}, salt: f.salt, limit: f.end, synced: f.end}
	sc.run(func(*entry) {})
	if len(sc.damaged) == 0 {
		return nil
	}
	footer, err := a.footer(f)
	if err != nil {
		return err
	}
	damaged, losses, harmless := sc.damaged, map[uint64]Loss{}, false
	err = eachFooter(footer, dataStart, func(e *entry) {
		for len(damaged) > 0 && damaged[0].off+damaged[0].size <= int64(e.off) {
			damaged = damaged[1:]
		}
		// A hole is a torn write, or a fault that a recovery has accounted for.
		if len(damaged) == 0 || damaged[0].off >= int64(e.off)+int64(e.size) || e.typ == typeHole {
			return
		}
		if !a.isLost(f, e) {
			harmless = true
			return
		}
		l := cmp.Or(losses[e.queue], Loss{Queue: e.queue, File: f.name})
		if e.flags&flagMark != 0 || e.timed().Kind != KindMessage {
			l.Metadata++
		} else {
			l.Unreadable++
		}
		losses[e.queue] = l
	})
	for _, id := range slices.Sorted(maps.Keys(losses)) {
		a.result.Losses = append(a.result.Losses, losses[id])
		a.s.spill(a.s.queues[id], true) // isLost may have loaded pages of the index
	}
	if harmless {
		a.result.Harmless = append(a.result.Harmless, f.name)
	}
	return err
}

// isLost reports whether e is a live message in f that its queue cannot read.
func (a *audit) isLost(f *file, e *entry) (lost bool) {
	q := a.s.queues[e.queue]
	if e.typ != typeMessage || q == nil || q.index.fileOf(e.seq) != f {
		return false
	}
	q.Verify(e.seq, e.seq, 1, func(m *Message) { lost = m.Err != nil })
	return lost
}

func (a *audit) countMessages() {
	a.result.Messages = map[uint64]int{}
	for id, q := range a.s.queues {
		all, _ := q.Marks()
		marks, found := len(all), q.Recovered()
		n := found.Messages - marks
		for _, t := range found.Timed {
			if t.Kind != KindMessage {
				n--
			}
		}
		if n > 0 {
			a.result.Messages[id] = n
		}
	}
}

// readOnlyFS is the operating system's file system for recovery.load. It creates nothing, and a missing file seems
// empty. Files are opened only for reading, so a write fails.
type readOnlyFS struct{ machine.FS }

func (readOnlyFS) MkdirAll(string) error { return nil }
func (readOnlyFS) SyncDir(string) error  { return nil }
func (readOnlyFS) Remove(string) error   { return errors.ErrUnsupported }

func (readOnlyFS) Open(name string) (machine.File, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = os.Open(os.DevNull)
	}
	if err != nil {
		return nil, err
	}
	return readOnlyFile{machine.OSFile{File: f}}, nil
}

type readOnlyFile struct{ machine.OSFile }

func (readOnlyFile) Sync() error          { return nil }
func (readOnlyFile) Allocate(int64) error { return nil }
