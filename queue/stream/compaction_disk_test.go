package stream_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// Only a compaction removes the prefix chunks of an aborted compaction, and no compaction runs during a disk alarm.
func TestCompactionRaisesNoDiskAlarm(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		for _, prefix := range []string{"a", "a", "a", "b"} {
			l.produce(r.Queue, distinct(prefix)...)
		}
		_, size := r.Log().Count(1, 1<<40)
		r.DiskRoom.Store(size / 8)
		r.Disk.Hook(func(storetest.Op) error {
			_, used := r.Log().Count(1, 1<<40)
			r.DiskAlarm.Store(used > size+r.DiskRoom.Load())
			return nil
		})
		time.Sleep(time.Hour)
		r.Want("alarm", r.DiskAlarm.Load(), "false")
		r.Want("reported", r.Reached(queue.LimitOfDisk), "true")
		r.DiskRoom.Store(size * 3 / 4)
		time.Sleep(time.Hour)
		r.Disk.Hook(nil)
		l.wantAll("with room for the prefix, but not for the whole stream", r.Queue, "1200-2399")
	})
}

// The producer compresses better than the broker, so the batch grows when it loses a record.
func TestCompactionNeedsRoomForABatchThatGrows(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		batch := l.batch(append(distinct("a"), "b", "b")...)
		l.produceBatch(r.Queue, withBestGzip(batch), len(batch))
		stats, _ := r.Queue.Stats()
		r.DiskRoom.Store(stats.Stream.Bytes)
		time.Sleep(time.Hour)
		r.Want("reported", r.Reached(queue.LimitOfDisk), "true")
		r.DiskRoom.Store(0)
		time.Sleep(time.Hour)
		l.wantAll("with room", r.Queue, "0-599 601")
	})
}

// withBestGzip compresses the records of a batch.
func withBestGzip(batch []byte) []byte {
	const lengthAt, checksumAt, attributesAt, recordsAt = 8, 17, 21, 61
	out := bytes.NewBuffer(bytes.Clone(batch[:recordsAt]))
	w, _ := gzip.NewWriterLevel(out, gzip.BestCompression)
	w.Write(batch[recordsAt:])
	w.Close()
	b := out.Bytes()
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthAt-4))
	binary.BigEndian.PutUint16(b[attributesAt:], 1)
	binary.BigEndian.PutUint32(b[checksumAt:], crc32.Checksum(b[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
