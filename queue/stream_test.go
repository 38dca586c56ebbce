package queue

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// Ten chunks of ten messages are a minute apart, the last of them a minute ago. Then five more messages come.
func TestStreamStart(t *testing.T) {
	withStream(t, func(r *streamRig) {
		begin := amqp.Timestamp(time.Now().Unix())
		for range 10 {
			r.publish(1, 10, 20)
			time.Sleep(time.Minute)
		}
		r.restart()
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
		var clients []*streamClient
		for _, tt := range cases {
			clients = append(clients, r.consume(r.q, 1000, OffsetHeader, tt.start))
		}
		r.publish(1, 5, 20)
		for i, tt := range cases {
			r.want(fmt.Sprintf("offsets from %T %[1]v", tt.start), clients[i].offsets, tt.want)
			r.want(fmt.Sprintf("messages from %T %[1]v", tt.start), clients[i].numbers, tt.want)
		}
	})
}

func TestStreamSeeksWithoutReadingThrough(t *testing.T) {
	withStream(t, func(r *streamRig) {
		begin := time.Now()
		for range 1000 {
			r.publish(1, 2, 20)
			time.Sleep(time.Second)
		}
		r.reads.Store(0)
		r.restart()
		r.want("chunks read at the start", r.reads.Swap(0), "2")
		for _, start := range []Start{AtOffset(1400), AtTime(begin.Add(700 * time.Second))} {
			offset, err := r.q.Offset(start)
			if n := r.reads.Swap(0); offset != 1400 || err != nil || n > 10 {
				t.Errorf("%+v: offset %d, %v, after reading %d chunks", start, offset, err, n)
			}
		}
	})
}

func TestStreamCredit(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 100, 20)
		c := r.consume(r.q, 10, OffsetHeader, "first")
		r.want("without acks", c.offsets, "0-9")
		c.settle(1, Ack)
		c.settle(2, Return)
		c.settle(3, func(h Handle) Event { return Reject(h, false) })
		r.want("after six settlements", c.offsets, "0-15")
		offset, lag, _ := c.Position()
		r.want("offset and lag", []any{offset, lag}, "[16 84]")
		r.q.Recover(c)
		c.settle(10, Ack) // from before
		r.want("after basic.recover", c.offsets, "0-25")
		c.full = true
		c.settle(10, Ack)
		r.want("without room", c.offsets, "0-25")
		c.full = false
		r.q.Resume()
		r.want("with room again", c.offsets, "0-35")

		r.q.Cancel(&c.Consumer)
		next := r.consume(r.q, 1, OffsetHeader, "first")
		c.settle(10, Ack)
		r.want("after basic.cancel", c.offsets, "0-35")
		r.want("the next consumer, after acks of the cancelled one", next.offsets, "0")
	})
}

func TestStreamFilter(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(2, 4, 20, "red", "blue", "-", "")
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
			c := r.consume(r.q, 1, append(tt.args, OffsetHeader, "first")...)
			c.drain()
			r.want(fmt.Sprint(tt.args), c.offsets, tt.want)
			_, lag, _ := c.Position()
			r.want("its lag", lag, "0")
		}
		for _, v := range []any{amqp.Array{}, amqp.Array{"red", true}, int32(1)} {
			err := r.q.Consume(&Consumer{Prefetch: 1, Args: amqp.Table{{Name: filterArgument, Value: v}}}, nil)
			if e, _ := err.(*amqp.Error); e == nil || e.Code != amqp.PreconditionFailed {
				t.Errorf("filter %v: %v", v, err)
			}
		}
	})
}

func TestStreamRetainsBytes(t *testing.T) {
	withStream(t, func(r *streamRig) {
		slow := r.consume(r.q, 5)
		r.publish(10, 100, 1000)
		time.Sleep(2 * blockLife * time.Millisecond)
		for _, limit := range []int64{500_000, 20_000, 0} {
			r.limit(func(set *Settings) { set.MaxBytes = limit })
			r.publish(3, 100, 1000) // each batch alone exceeds the small limits
			e := r.q.Look().Stream
			if e.Bytes > max(limit, 1200) || e.Bytes < limit/2 || e.Next != r.sent || e.First == e.Next {
				t.Errorf("limit %d: %+v", limit, e)
			}
			if onDisk := r.log().Bytes(); onDisk > e.Bytes+e.Bytes/10 {
				t.Errorf("limit %d: %d bytes in the log", limit, onDisk)
			}
			c := r.all()
			r.want("retained", c.offsets, spans(r.numbersFrom(e.First)))
			r.q.Leave(c)
		}
		time.Sleep(2 * blockLife * time.Millisecond)
		slow.drain()
		r.want("a consumer that retention has overtaken", slow.offsets, "0-4 1899")
		r.want("messages that it has missed", r.q.Look().Counters.Overtaken, "1894")
		r.want("reported as unreadable", r.skipped, "[]")
	})
}

// numbersFrom returns the numbers of the messages from first on.
func (r *streamRig) numbersFrom(first uint64) (list []uint64) {
	for ; first < r.sent; first++ {
		list = append(list, first)
	}
	return list
}

func TestStreamRetainsAge(t *testing.T) {
	withStream(t, func(r *streamRig) {
		retained := func() string {
			synctest.Wait()
			e := r.q.Look().Stream
			return fmt.Sprint(e.First, " to ", e.Next)
		}
		for range 6 {
			r.publish(1, 10, 20)
			time.Sleep(10 * time.Minute)
		}
		r.limit(func(set *Settings) { set.MaxAge = 45 * time.Minute })
		r.want("with a new limit", retained(), "20 to 60")
		r.restart()
		time.Sleep(17 * time.Minute)
		r.want("later, without publishing", retained(), "40 to 60")
		time.Sleep(time.Hour)
		r.want("when all have expired", retained(), "60 to 60")
		r.want("records in the log", r.store.Queue(1).Len(), "1")
		r.restart()
		c := r.consume(r.q, 100, OffsetHeader, "last")
		r.publish(1, 3, 20)
		r.want("offsets after a restart", c.offsets, "60-62")
		r.want("age of the oldest", time.Since(time.UnixMilli(r.q.Look().Stream.Oldest)), "0s")
	})
}

// Consumers at one place share each read, and the cache empties when they stop.
func TestStreamSharesReads(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(30, 100, 1000)
		var clients []*streamClient
		for range 10 {
			clients = append(clients, r.consume(r.q, 70, OffsetHeader, "first"))
		}
		for busy := true; busy; {
			busy = false
			for i, c := range clients {
				busy = c.settle(70-3*i, Ack) > 0 || busy
			}
		}
		for _, c := range clients {
			r.want("offsets", c.offsets, "0-2999")
		}
		r.want("chunks read", r.reads.Load(), "30")
		r.publish(1, 10, 1000)
		r.want("chunks read for consumers at the end", r.reads.Load(), "30")
		r.want("cache when all have read all", r.cache.Used(), "0")
		r.consume(r.q, 1, OffsetHeader, "first")
		time.Sleep(2 * blockLife * time.Millisecond)
		synctest.Wait()
		r.want("cache with a consumer that has stopped", r.cache.Used(), "0")
	})
}

func TestStreamWithFullCache(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.cache.Limit = 0
		r.publish(30, 100, 1000)
		r.consume(r.q, 1, OffsetHeader, "first") // stays behind
		r.want("offsets", r.all().offsets, "0-2999")
		if used := r.cache.Used(); used > 3*blockBytes {
			t.Errorf("two consumers keep %d bytes", used)
		}
	})
}

// Refused messages leave no gap, also if only a part of a batch has failed.
func TestStreamWithFailingDisk(t *testing.T) {
	withStream(t, func(r *streamRig) {
		c := r.consume(r.q, 1<<30)
		r.publish(1, 10, 1000)
		syncs := 0
		r.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "sync" {
				syncs++
				if syncs > 1 {
					return storetest.ErrInjected
				}
			}
			return nil
		})
		r.publish(1, 3000, 1000) // several commits
		r.disk.Hook(nil)
		time.Sleep(5 * time.Second)
		r.publish(1, 10, 1000)
		if len(r.nacks) == 0 || len(r.confirmed) == 20 || len(r.nacks)+len(r.confirmed) != 3020 {
			t.Fatalf("confirmed: %s; refused: %s", spans(r.confirmed), spans(r.nacks))
		}
		r.restart()
		for _, c := range []*streamClient{c, r.all()} {
			r.want("messages", c.numbers, spans(r.confirmed))
			r.want("offsets", c.offsets, fmt.Sprint("0-", len(r.confirmed)-1))
		}
		r.want("reported as unreadable", r.skipped, "[]")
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
		{"last, at the start", 43, true, "[40-65574]", "0-39 65575"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withStream(t, func(r *streamRig) {
				r.publish(5, 10, 20)
				r.flip(tt.message, 20)
				if tt.restart {
					r.restart()
				}
				c := r.all()
				r.all()
				read := len(c.offsets)
				r.publish(1, 1, 20)
				r.want("offsets", spans(c.offsets[:read])+" "+spans(c.offsets[read:]), tt.offset)
				r.want("reported", r.skipped, tt.skipped)
			})
		})
	}
}

func TestStreamDelete(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 10, 20)
		c := r.consume(r.q, 1, OffsetHeader, "first")
		_, unused := r.q.Delete(true, false)
		_, empty := r.q.Delete(false, true)
		r.want("if-unused", unused, "PRECONDITION_FAILED - queue 's' in vhost '/' in use")
		r.want("if-empty", empty, "PRECONDITION_FAILED - queue 's' in vhost '/' not empty")
		n, err := r.q.Delete(false, false)
		synctest.Wait()
		r.want("result, and basic.cancel", []any{n, err, c.cancelled}, "[0 <nil> true]")
		r.want("a scan", r.q.Scan(t.Context(), AtOffset(0), nil), "NOT_FOUND - no queue 's' in vhost '/'")
	})
}

// Messages that wait behind a commit are written when the node stops.
func TestStreamStopsWithoutLoss(t *testing.T) {
	withStream(t, func(r *streamRig) {
		slow := make(chan struct{})
		r.disk.Hook(func(storetest.Op) error { <-slow; return nil })
		r.publish(3, 10, 20)
		r.q.Halt()
		r.q.Stop()
		close(slow)
		r.restart()
		r.want("offsets", r.all().offsets, "0-29")
	})
}

func TestStreamSlowsPublishers(t *testing.T) {
	withStream(t, func(r *streamRig) {
		slow, batches := make(chan struct{}), 0
		r.disk.Hook(func(storetest.Op) error { <-slow; return nil })
		go func() {
			for ; batches < 20; batches++ {
				r.submit(r.q, 4, 256<<10)
			}
		}()
		synctest.Wait()
		r.want("MiB taken while the disk hangs", batches, fmt.Sprint(incomingMax>>20-1))
		close(slow)
		synctest.Wait()
		r.want("confirmed", r.confirmed, "0-79")
	})
}

func TestStreamScan(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(5, 100, 1000)
		var offsets []uint64
		err := r.q.Scan(t.Context(), AtOffset(250), func(rec *Record) bool {
			m := rec.Copy()
			defer m.Release(1)
			offset, _ := amqp.Headers(m.Header).Value(OffsetHeader)
			offsets = append(offsets, uint64(offset.(int64)))
			r.submit(r.q, 1, 20) // later messages are not part of it
			return true
		})
		r.want("error", err, "<nil>")
		r.want("offsets", offsets, "250-499")
	})
}
