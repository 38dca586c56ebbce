package amqp

import (
	"bytes"
	"testing"
)

// published returns a message as a connection reads it, in a buffer that holds held bytes, mostly of other data.
func published(body []byte, held int) *Message {
	b := NewBuffer(held)
	m := NewMessage(b)
	n := copy(b.Bytes(), AppendAddress(nil, "x", "key"))
	m.Address = b.Bytes()[:n]
	m.SetHeader(AppendHeader(nil, &Properties{}, uint64(len(body))), b)
	m.Size, m.Expiration, m.Priority, m.annotations = len(body), 7, 3, Annotations{}.WithBCC([]string{"h"})
	if len(body) <= held-n {
		m.AddBody(b.Bytes()[n:n+copy(b.Bytes()[n:], body)], b)
		return m
	}
	for len(body) > 0 { // in buffers of its own
		next := NewBuffer(bufferMax)
		k := copy(next.Bytes(), body)
		m.AddBody(next.Bytes()[:k], next)
		body = body[k:]
	}
	return m
}

// TestArena checks that adopted messages do not depend on the buffers that they were read into, and that they hold at
// most twice the memory that they need, apart from memory that is shared and still to be filled. A large message is not
// copied for this while there is enough memory.
func TestArena(t *testing.T) {
	for _, tt := range []struct {
		name  string
		size  int // of each of 100 messages
		held  int // of the buffer of each message before
		limit int64
		same  bool // the message itself is kept, not a copy
	}{
		{"empty", 0, 4 << 10, 0, false},
		{"tiny", 10, 256 << 10, 0, false},
		{"small", 1000, 256 << 10, 1 << 40, false},
		{"of some size", 5000, 256 << 10, 1 << 40, false},
		{"just too large for half of a buffer", 8100, 256 << 10, 0, false},
		{"medium", 30_000, 256 << 10, 0, false},
		{"large", 40_000, 256 << 10, 1 << 40, true},
		{"large, with a full budget", 40_000, 256 << 10, 0, false},
		{"most of its buffer", 140_000, 256 << 10, 0, true},
		{"more than a buffer", 1_000_000, 4 << 10, 0, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var a Arena
			budget := Budget{Limit: tt.limit}
			body := bytes.Repeat([]byte("0123456789abcdef"), tt.size/16+1)[:tt.size]
			var kept []*Message
			need := 0
			for range 100 {
				m := published(body, tt.held)
				got := a.Adopt(m, &budget)
				if same := got == m; same != tt.same {
					t.Fatalf("the message itself is kept: %v", same)
				}
				m.Release(1)
				kept = append(kept, got)
				need += got.Footprint()
			}
			if most := int64(2*need + 2*arenaMax); budget.Used() > most && (!tt.same || tt.limit == 0) {
				t.Errorf("%d bytes are held for %d", budget.Used(), need)
			}
			for i, m := range kept {
				if string(m.RoutingKey()) != "key" || !bytes.Equal(m.AppendBody(nil), body) ||
					m.Expiration != 7 || m.Priority != 3 || len(m.Annotations().BCC()) != 1 {
					t.Errorf("message %d is damaged", i)
				}
				m.Release(1)
			}
			a.Shrink()
			if !a.Empty() || budget.Used() != 0 {
				t.Errorf("an arena at rest holds memory: %v, %d bytes", !a.Empty(), budget.Used())
			}
			a.Shrink()
		})
	}
}

// TestBudget checks that a buffer counts once, in the first budget that it is charged to, until it is released or
// filled anew.
func TestBudget(t *testing.T) {
	var first, second Budget
	b := NewBuffer(4 << 10)
	m := NewMessage(b)
	m.Charge(nil)
	for _, to := range []*Budget{&first, &first, &second} {
		m.Charge(to)
	}
	if first.Used() != 4<<10 || second.Used() != 0 {
		t.Errorf("a buffer of 4096 bytes counts as %d and %d", first.Used(), second.Used())
	}
	b.reset()
	if first.Used() != 0 {
		t.Errorf("a buffer that is filled anew counts as %d bytes", first.Used())
	}
	NewMessage(b).Charge(&second)
	b.Retain(1)
	b.Release(1)
	if second.Used() != 4<<10 {
		t.Errorf("a buffer that is held counts as %d bytes", second.Used())
	}
	b.Release(1)
	if second.Used() != 0 {
		t.Errorf("a released buffer counts as %d bytes", second.Used())
	}
}

func TestArenaBeginsSmall(t *testing.T) {
	var a Arena
	var budget Budget
	for _, want := range []int64{arenaTiny, arenaTiny, arenaTiny + arenaFirst} {
		b, _ := a.Take(200, &budget)
		defer b.Release(1)
		if budget.Used() != want {
			t.Errorf("%d bytes are charged, want %d", budget.Used(), want)
		}
	}
	a.Shrink()
}
