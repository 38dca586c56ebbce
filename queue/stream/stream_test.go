package stream_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// Ten chunks of ten messages are a minute apart, the last of them a minute ago. Then five more messages come.
func TestStreamStart(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		begin := amqp.Timestamp(time.Now().Unix())
		for range 10 {
			r.Publish(1, 10, 20)
			time.Sleep(time.Minute)
		}
		r.Restart()
		cases := []struct {
			start any
			want  string
		}{
			{"first", "0-104"}, {"last", "90-104"}, {"next", "100-104"},
			{int8(-1), "0-104"}, {int32(0), "0-104"}, {int64(37), "37-104"}, {uint8(40), "40-104"},
			{int64(99), "99-104"}, {int64(100), "100-104"}, {int64(103), "103-104"}, {int64(1 << 62), ""},
			{amqp.Timestamp(0), "0-104"}, {begin + 60, "10-104"}, {begin + 61, "20-104"}, {begin + 540, "90-104"},
			{begin + 541, "100-104"}, {amqp.Timestamp(1<<64 - 1), "100-104"},
			{"59s", "100-104"}, {"3m", "70-104"}, {"1h", "0-104"}, {"999999999Y", "0-104"},
		}
		var clients []*queuetest.Client
		for _, tt := range cases {
			clients = append(clients, r.Consume(r.Queue, 1000, queue.OffsetHeader, tt.start))
		}
		r.Publish(1, 5, 20)
		for i, tt := range cases {
			r.Want(fmt.Sprintf("offsets from %T %[1]v", tt.start), clients[i].Offsets, tt.want)
			r.Want(fmt.Sprintf("messages from %T %[1]v", tt.start), clients[i].Numbers, tt.want)
		}
	})
}

func TestStreamSeeksWithoutReadingThrough(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		begin := time.Now()
		for range 1000 {
			r.Publish(1, 2, 20)
			time.Sleep(time.Second)
		}
		r.Reads.Store(0)
		r.Restart()
		r.Want("chunks read at the start", r.Reads.Swap(0), "2")
		for _, start := range []queue.Start{queue.AtOffset(1400), queue.AtTime(begin.Add(700 * time.Second))} {
			offset, err := stream.Of(r.Queue).Offset(start)
			if n := r.Reads.Swap(0); offset != 1400 || err != nil || n > 10 {
				t.Errorf("%+v: offset %d, %v, after reading %d chunks", start, offset, err, n)
			}
		}
	})
}

func TestStreamCredit(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 100, 20)
		c := r.Consume(r.Queue, 10, queue.OffsetHeader, "first")
		r.Want("without acks", c.Offsets, "0-9")
		c.Settle(1, queue.Ack)
		c.Settle(2, queue.Return)
		c.Settle(3, func(h queue.Handle) queue.Event { return queue.Reject(h, false) })
		r.Want("after six settlements", c.Offsets, "0-15")
		offset, lag, _ := c.Position()
		r.Want("offset and lag", []any{offset, lag}, "[16 84]")
		r.Queue.Recover(c)
		c.Settle(10, queue.Ack) // from before
		r.Want("after basic.recover", c.Offsets, "0-25")
		c.Full = true
		c.Settle(10, queue.Ack)
		r.Want("without room", c.Offsets, "0-25")
		c.Full = false
		r.Queue.Resume()
		r.Want("with room again", c.Offsets, "0-35")

		r.Queue.Cancel(&c.Consumer)
		next := r.Consume(r.Queue, 1, queue.OffsetHeader, "first")
		c.Settle(10, queue.Ack)
		r.Want("after basic.cancel", c.Offsets, "0-35")
		r.Want("the next consumer, after acks of the cancelled one", next.Offsets, "0")
	})
}

func TestStreamFilter(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(2, 4, 20, "red", "blue", "-", "")
		for _, tt := range []struct {
			args []any
			want string
		}{
			{[]any{filterArgument, "red"}, "0 4"},
			{[]any{filterArgument, "Red"}, ""},
			{[]any{filterArgument, amqp.Array{"red", "blue"}}, "0-1 4-5"},
			{[]any{filterArgument, "blue", unfilteredArgument, true}, "1-3 5-7"},
			{[]any{filterArgument, "blue", unfilteredArgument, false}, "1 5"},
			{[]any{unfilteredArgument, true}, "0-7"},
		} {
			c := r.Consume(r.Queue, 1, append(tt.args, queue.OffsetHeader, "first")...)
			c.Drain()
			r.Want(fmt.Sprint(tt.args), c.Offsets, tt.want)
			_, lag, _ := c.Position()
			r.Want("its lag", lag, "0")
		}
		for _, v := range []any{amqp.Array{}, amqp.Array{"red", true}, int32(1)} {
			args := amqp.Table{{Name: filterArgument, Value: v}}
			err := r.Queue.Consume(&queue.Consumer{Prefetch: 1, Args: args}, nil)
			if e, _ := err.(*amqp.Error); e == nil || e.Code != amqp.PreconditionFailed {
				t.Errorf("filter %v: %v", v, err)
			}
		}
	})
}

func TestStreamRetainsBytes(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		slow := r.Consume(r.Queue, 5)
		r.Publish(10, 100, 1000)
		time.Sleep(2 * stream.CacheLife * time.Millisecond)
		for _, limit := range []int64{500_000, 20_000, 0} {
			r.Change(func(set *queue.Settings) { set.MaxBytes = limit })
			r.Publish(3, 100, 1000) // each batch alone exceeds the small limits
			e := r.Queue.StatsSnapshot().Stream
			if e.Bytes > max(limit, 1200) || e.Bytes < limit/2 || e.Next != r.Sent || e.First == e.Next {
				t.Errorf("limit %d: %+v", limit, e)
			}
			if onDisk := r.Log().Bytes(); onDisk > e.Bytes+e.Bytes/10 {
				t.Errorf("limit %d: %d bytes in the log", limit, onDisk)
			}
			c := r.ConsumeAll()
			r.Want("retained", c.Offsets, queuetest.Spans(numbersFrom(r, e.First)))
			r.Queue.Leave(c)
		}
		time.Sleep(2 * stream.CacheLife * time.Millisecond)
		slow.Drain()
		r.Want("a consumer that retention has overtaken", slow.Offsets, "0-4 1899")
		r.Want("messages that it has missed", r.Queue.StatsSnapshot().Counters.Overtaken, "1894")
		r.Want("reported as unreadable", r.SkippedRanges, "[]")
	})
}

// numbersFrom returns the numbers of the messages from first on.
func numbersFrom(r *queuetest.Rig, first uint64) (list []uint64) {
	for ; first < r.Sent; first++ {
		list = append(list, first)
	}
	return list
}

func TestStreamRetainsAge(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		retained := func() string {
			synctest.Wait()
			e := r.Queue.StatsSnapshot().Stream
			return fmt.Sprint(e.First, " to ", e.Next)
		}
		for range 6 {
			r.Publish(1, 10, 20)
			time.Sleep(10 * time.Minute)
		}
		r.Change(func(set *queue.Settings) { set.MaxAge = 45 * time.Minute })
		r.Want("with a new limit", retained(), "20 to 60")
		r.Restart()
		time.Sleep(17 * time.Minute)
		r.Want("later, without publishing", retained(), "40 to 60")
		time.Sleep(time.Hour)
		r.Want("when all have expired", retained(), "60 to 60")
		r.Want("records in the log", r.Store.Queue(1).Len(), "1")
		r.Restart()
		c := r.Consume(r.Queue, 100, queue.OffsetHeader, "last")
		r.Publish(1, 3, 20)
		r.Want("offsets after a restart", c.Offsets, "60-62")
		r.Want("age of the oldest", time.Since(time.UnixMilli(r.Queue.StatsSnapshot().Stream.Oldest)), "0s")
	})
}

// Consumers at one place share each read, and the cache empties when they stop.
func TestStreamSharesReads(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(30, 100, 1000)
		var clients []*queuetest.Client
		for range 10 {
			clients = append(clients, r.Consume(r.Queue, 70, queue.OffsetHeader, "first"))
		}
		for busy := true; busy; {
			busy = false
			for i, c := range clients {
				busy = c.Settle(70-3*i, queue.Ack) > 0 || busy
			}
		}
		for _, c := range clients {
			r.Want("offsets", c.Offsets, "0-2999")
		}
		r.Want("chunks read", r.Reads.Load(), "30")
		r.Publish(1, 10, 1000)
		r.Want("chunks read for consumers at the end", r.Reads.Load(), "30")
		r.Want("cache when all have read all", r.Cache.Used(), "0")
		r.Consume(r.Queue, 1, queue.OffsetHeader, "first")
		time.Sleep(2 * stream.CacheLife * time.Millisecond)
		synctest.Wait()
		r.Want("cache with a consumer that has stopped", r.Cache.Used(), "0")
	})
}

func TestStreamWithFullCache(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Cache.Limit = 0
		r.Publish(30, 100, 1000)
		r.Consume(r.Queue, 1, queue.OffsetHeader, "first") // stays behind
		r.Want("offsets", r.ConsumeAll().Offsets, "0-2999")
		if used := r.Cache.Used(); used > 3*stream.BlockBytes {
			t.Errorf("two consumers keep %d bytes", used)
		}
	})
}

// Refused messages leave no gap, also if only a part of a batch has failed.
func TestStreamWithFailingDisk(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		c := r.Consume(r.Queue, 1<<30)
		r.Publish(1, 10, 1000)
		syncs := 0
		r.Disk.Hook(func(op storetest.Op) error {
			if op.Kind == "sync" {
				syncs++
				if syncs > 1 {
					return storetest.ErrInjected
				}
			}
			return nil
		})
		r.Publish(1, 3000, 1000) // several commits
		r.Disk.Hook(nil)
		time.Sleep(5 * time.Second)
		r.Publish(1, 10, 1000)
		if len(r.Nacks) == 0 || len(r.Acks) == 20 || len(r.Nacks)+len(r.Acks) != 3020 {
			t.Fatalf("confirmed: %s; refused: %s", queuetest.Spans(r.Acks), queuetest.Spans(r.Nacks))
		}
		r.Restart()
		for _, c := range []*queuetest.Client{c, r.ConsumeAll()} {
			r.Want("messages", c.Numbers, queuetest.Spans(r.Acks))
			r.Want("offsets", c.Offsets, fmt.Sprint("0-", len(r.Acks)-1))
		}
		r.Want("reported as unreadable", r.SkippedRanges, "[]")
	})
}

func TestStreamSkipsDamage(t *testing.T) {
	for _, tt := range []struct {
		name            string
		message         int
		restart         bool
		skipped, offset string
	}{
		{"first", 3, false, "[0-9]", "10-49 50"},
		{"middle", 23, false, "[20-29]", "0-19 30-49 50"},
		{"last", 43, false, "[40-49]", "0-39 50"},
		{"first, at the start", 3, true, "[0-9]", "10-49 50"},
		{"middle, at the start", 23, true, "[20-29]", "0-19 30-49 50"},
		{"last, at the start", 43, true, "[40-1048615]", "0-39 1048616"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queuetest.Run(t, func(r *queuetest.Rig) {
				r.Publish(5, 10, 20)
				r.Flip(tt.message, 20)
				if tt.restart {
					r.Restart()
				}
				c := r.ConsumeAll()
				r.ConsumeAll()
				read := len(c.Offsets)
				r.Publish(1, 1, 20)
				r.Want("offsets", queuetest.Spans(c.Offsets[:read])+" "+queuetest.Spans(c.Offsets[read:]), tt.offset)
				r.Want("reported", r.SkippedRanges, tt.skipped)
			})
		})
	}
}

func TestStreamDelete(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 10, 20)
		c := r.Consume(r.Queue, 1, queue.OffsetHeader, "first")
		_, unused := r.Queue.Delete(true, false)
		_, empty := r.Queue.Delete(false, true)
		r.Want("if-unused", unused, "PRECONDITION_FAILED - queue 's' in vhost '/' in use")
		r.Want("if-empty", empty, "PRECONDITION_FAILED - queue 's' in vhost '/' not empty")
		n, err := r.Queue.Delete(false, false)
		synctest.Wait()
		r.Want("result, and basic.cancel", []any{n, err, c.WasCancelled}, "[0 <nil> true]")
		err = stream.Of(r.Queue).Scan(t.Context(), queue.AtOffset(0), nil)
		r.Want("a scan", err, "NOT_FOUND - no queue 's' in vhost '/'")
	})
}

// Messages that wait behind a commit are written when the node stops.
func TestStreamStopsWithoutLoss(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		slow := make(chan struct{})
		r.Disk.Hook(func(storetest.Op) error { <-slow; return nil })
		r.Publish(3, 10, 20)
		r.Queue.Halt()
		r.Queue.Stop()
		close(slow)
		r.Restart()
		r.Want("offsets", r.ConsumeAll().Offsets, "0-29")
	})
}

func TestStreamSlowsPublishers(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		slow, batches := make(chan struct{}), 0
		r.Disk.Hook(func(storetest.Op) error { <-slow; return nil })
		go func() {
			for ; batches < 20; batches++ {
				r.Submit(r.Queue, 4, 256<<10)
			}
		}()
		synctest.Wait()
		r.Want("MiB taken while the disk hangs", batches, fmt.Sprint(stream.PendingBytesMax>>20-1))
		close(slow)
		synctest.Wait()
		r.Want("confirmed", r.Acks, "0-79")
	})
}

func TestStreamScan(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(5, 100, 1000)
		var offsets []uint64
		err := stream.Of(r.Queue).Scan(t.Context(), queue.AtOffset(250), func(rec *queue.Record) bool {
			m := rec.Copy()
			defer m.Release(1)
			offset, _ := amqp.Headers(m.Header).Value(queue.OffsetHeader)
			offsets = append(offsets, uint64(offset.(int64)))
			r.Submit(r.Queue, 1, 20) // later messages are not part of it
			return true
		})
		r.Want("error", err, "<nil>")
		r.Want("offsets", offsets, "250-499")
	})
}

func TestSelectingConsumerOfStream(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(2, 6, 20, "a", "b", "c")
		c := r.Consume(r.Queue, 100, queue.OffsetHeader, "first",
			"x-selector", `"x-stream-filter-value" <> 'b' AND "x-stream-offset" > 2`)
		r.Want("offsets", c.Offsets, "3 5-6 8-9 11")
	})
}
