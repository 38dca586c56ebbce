package store

import "time"

// Options are a store's settings. Zero values select the defaults.
type Options struct {
	SegmentSize int64 // bytes of a segment; default 64 MiB. A larger message gets a segment of its own size
	LogMax      int64 // bytes of segments before the oldest live messages are moved out; default 1 GiB
	CommitMax   int   // approximate limit on the bytes of one commit; default 4 MiB. A larger body is written in pieces
	PendingMax  int64 // bytes of memory for unwritten messages, above which Submit signals backpressure; default 32 MiB
	Spares      int   // free files kept for reuse; default 2, and at least 1
	IndexMax    int64 // bytes of memory for all indexes, above which parts spill to disk; default 32 MiB

	SettleDelay   time.Duration // longest wait of settlements and Unawaited messages for a write; default 20 ms
	Linger        time.Duration // longest delay of a write in case its messages are settled first; default 5 ms
	CommitDelay   time.Duration // least time between commits for messages with MayWait, up to SettleDelay; default 0
	FlushInterval time.Duration // longest time from a write to its sync with FlushInterval; default 1 s
	ProbeInterval time.Duration // time between attempts to write or read while the disk fails; default 1 s
	RestDelay     time.Duration // the log is at rest when no segment has been filled for this time; default 10 s
	SlowSync      time.Duration // a sync that takes longer raises AlarmSlow; default 2 s

	MergeBelow float64 // fraction of live bytes below which an extent is merged with others; default 0.3
	MoveRate   int64   // cleaner's limit in bytes a second, lifted above twice LogMax; default 64 MiB
	Readers    int     // goroutines that read messages back; default 2

	// NewBuffer allocates the buffers for Read. A buffer has at least size bytes, and one reference. The default is
	// garbage-collected memory.
	NewBuffer func(size int) Buffer
	// Alarm is called when the disk's state changes, by one goroutine at a time; it must not block.
	Alarm func(Alarm)
	// Synced is called with the duration of each sync; it must not block.
	Synced func(time.Duration)
}

// A Buffer is reference-counted memory, such as an *amqp.Buffer.
type Buffer interface {
	Memory
	Bytes() []byte
	Retain(n int32)
}

// AlarmKind identifies the condition that an Alarm reports.
type AlarmKind uint8

const (
	// AlarmFailed: neither the active file nor a new one could be written. Messages fail until a probe succeeds.
	AlarmFailed AlarmKind = iota
	// AlarmSpace: there is no room to preallocate the next file. Space that is already allocated is still used; its
	// last part is reserved for settlements.
	AlarmSpace
	// AlarmSlow: a sync takes longer than Options.SlowSync.
	AlarmSlow
	// AlarmRead: a read waits, because the disk returns errors.
	AlarmRead
	alarmKinds
)

// String describes the kind for log messages.
func (k AlarmKind) String() string {
	return [...]string{"disk failed", "no space for the message log", "disk is slow", "messages cannot be read"}[k]
}

// An Alarm reports the start or the end of a disk problem.
type Alarm struct {
	Kind AlarmKind
	On   bool
	Err  error // cause, if On is set and an error raised the alarm
}

// setDefault sets an option to d unless it is positive.
func setDefault[T ~int | ~int64 | ~float64](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}

func (o Options) withDefaults() Options {
	setDefault(&o.SegmentSize, 64<<20)
	o.SegmentSize = max(o.SegmentSize, 4*dataStart)
	setDefault(&o.LogMax, 1<<30)
	setDefault(&o.PendingMax, 32<<20)
	setDefault(&o.MoveRate, 64<<20)
	setDefault(&o.IndexMax, 32<<20)
	setDefault(&o.SettleDelay, 20*time.Millisecond)
	setDefault(&o.Linger, 5*time.Millisecond)
	setDefault(&o.FlushInterval, time.Second)
	setDefault(&o.ProbeInterval, time.Second)
	setDefault(&o.RestDelay, 10*time.Second)
	setDefault(&o.SlowSync, 2*time.Second)
	setDefault(&o.CommitMax, 4<<20)
	setDefault(&o.Spares, 2)
	setDefault(&o.MergeBelow, 0.3)
	setDefault(&o.Readers, 2)
	if o.NewBuffer == nil {
		o.NewBuffer = func(size int) Buffer { return plainBuffer(make([]byte, size)) }
	}
	if o.Alarm == nil {
		o.Alarm = func(Alarm) {}
	}
	return o
}

// plainBuffer is memory that the garbage collector frees.
type plainBuffer []byte

func (b plainBuffer) Bytes() []byte { return b }
func (plainBuffer) Retain(int32)    {}
func (plainBuffer) Release(int32)   {}
