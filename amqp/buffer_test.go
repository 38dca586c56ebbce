package amqp

import (
	"bytes"
	"runtime"
	"testing"
	"weak"
)

// panics reports whether f panics.
func panics(f func()) (did bool) {
	defer func() { did = recover() != nil }()
	f()
	return false
}

func TestBufferSizes(t *testing.T) {
	for _, tt := range []struct {
		size, want int
		pooled     bool
	}{
		{0, 4 << 10, true}, {4096, 4 << 10, true}, {4097, 8 << 10, true}, {40_000, 64 << 10, true},
		{256 << 10, 256 << 10, true}, {256<<10 + 1, 320 << 10, true}, {pooledMax + 1, pooledMax + 1, false},
	} {
		b := NewBuffer(tt.size)
		if len(b.Bytes()) != tt.want || (b.class >= 0) != tt.pooled {
			t.Errorf("NewBuffer(%d) has %d bytes, class %d", tt.size, len(b.Bytes()), b.class)
		}
		b.Release(1)
	}
}

func TestBufferCount(t *testing.T) {
	for _, size := range []int{10, 1 << 20} {
		b := NewBuffer(size)
		if !b.unshared() {
			t.Error("a new buffer has other holders")
		}
		b.Retain(3)
		b.Release(2)
		if b.unshared() || b.refs.Load() != 2 {
			t.Errorf("%d references, want 2", b.refs.Load())
		}
		b.Release(2)
	}
	// A pooled buffer may be in use again after the last Release; these buffers are not pooled, and so show the misuse.
	b := NewBuffer(1 << 20)
	b.Release(1)
	if !panics(func() { b.Release(1) }) {
		t.Error("a second Release did not panic")
	}
	b = NewBuffer(1 << 20)
	b.Retain(1)
	if !panics(func() { b.Release(3) }) {
		t.Error("a Release of more than is held did not panic")
	}
	b = NewBuffer(1 << 20)
	b.Release(1)
	if !panics(func() { b.Retain(2) }) {
		t.Error("a Retain after the last Release did not panic")
	}
}

func TestBufferChecked(t *testing.T) {
	b := NewBuffer(1 << 20)
	data := b.Bytes()
	copy(data, "still here")
	b.Retain(1)
	b.Release(1)
	if string(data[:10]) != "still here" {
		t.Error("memory was overwritten while it was held")
	}
	b.Release(1)
	if overwritten := bytes.Count(data, []byte{0xDD}) == len(data); overwritten != checked {
		t.Errorf("released memory overwritten: %v, with checked = %v", overwritten, checked)
	}
}

func TestBufferMessages(t *testing.T) {
	b := NewBuffer(10)
	seen := make(map[*Message]bool)
	for i := range 5 * messagePage {
		m := NewMessage(b)
		if seen[m] {
			t.Fatalf("message %d is one that was handed out before", i)
		}
		seen[m] = true
		if m.buf != b || m.Expiration != -1 || m.Body != nil || m.Size != 0 || m.fragments != nil {
			t.Fatalf("message %d is not empty: %+v", i, m)
		}
		*m = Message{buf: b, Size: i, Flags: 1, Body: b.data, fragments: new(fragments)}
	}
	b.reset()
	if m := NewMessage(b); m.Size != 0 || m.Flags != 0 || m.fragments != nil || m.Expiration != -1 {
		t.Errorf("after reset a message is not empty: %+v", m)
	}
	b.Release(1)
	b = NewBuffer(10)
	if b.used != 0 {
		t.Errorf("a buffer from the pool starts with %d messages", b.used)
	}
	b.Release(1)
}

// TestReleasedBufferDropsReferences checks that a reused buffer does not keep references to the buffers that its former
// messages extended into.
func TestReleasedBufferDropsReferences(t *testing.T) {
	for _, tt := range []struct {
		name string
		make func(b, large *Buffer) *Message
	}{
		{"body in another buffer", func(b, large *Buffer) *Message {
			m := NewMessage(b)
			m.Size = len(large.Bytes())
			m.AddBody(large.Bytes(), large)
			return m
		}},
		{"derived", func(b, large *Buffer) *Message {
			m := NewMessage(large)
			m.Size = len(large.Bytes())
			m.AddBody(large.Bytes(), large)
			d, err := m.Derive(nil, AppendHeader(nil, &Properties{}, uint64(m.Size)))
			if err != nil {
				t.Fatal(err)
			}
			m.Release(1)
			return d
		}},
	} {
		for _, before := range []int{0, 1, 40} { // messages in the buffer
			b, large := NewBuffer(10), NewBuffer(pooledMax+1)
			for range before {
				NewMessage(b)
			}
			there := weak.Make(large)
			m := tt.make(b, large)
			b = m.buf
			b.Retain(1)
			m.Release(1)
			b.reset()
			m, large = nil, nil
			runtime.GC()
			if there.Value() != nil {
				t.Errorf("%s, behind %d messages: the memory is still there", tt.name, before)
			}
			runtime.KeepAlive(b)
		}
	}
}
