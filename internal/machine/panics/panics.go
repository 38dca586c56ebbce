// Package panics decides whether a node may survive a panic, by the functions that the panic has interrupted.
// internal/transport asks for a connection's reader, and internal/mgmt/rest for an HTTP request. Nothing else recovers
// from a panic that it has not caused on purpose.
//
// Both goroutines also run queues. A queue or a store that is interrupted stays locked, or half changed, and could
// confirm what it has not stored. So such a panic must end the node, which then recovers from its disk.
package panics

import (
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
)

const module = "github.com/warrenmq/warren/"

// parsers has patterns for the functions that hold nothing but what belongs to one connection, or what they release in
// a deferred call. The only lock that they may keep is that of the connection's outbox.
var parsers = strings.Fields(`
	amqp.* amqp/amqp10.* selector.* queue/stream/chunk.* queue/stream/recordbatch.* queue.(*Account).Unpack
	internal/container.* internal/auth.* internal/auth/oauth.*
	internal/protocol/*.* internal/protocol/*/packet.* internal/protocol/*/wire.*
	internal/protocol.(*Session).Login internal/protocol.(*Session).Authenticate internal/protocol.(*Session).Receive
	internal/protocol.(*Session).runInterrupts internal/protocol.(*Session).endPause*
	internal/protocol.(*Session).alarmsChanged* internal/protocol.(*Held*).Retry internal/transport.*`)

// writers are the exceptions from parsers: the reader may write for a while in place of the outbox's writer.
var writers = []string{"internal/transport.(*Outbox).*", "internal/transport.(*Conn).write*"}

// storage has patterns for the functions of queues and their logs, with the log of definitions.
var storage = strings.Fields(`
	queue.* queue/stream.* queue/system.* mirror.* mirror/*.* internal/store.* internal/store/*.*
	internal/cluster/consensus.* internal/cluster/consensus/*.*`)

// A Panic describes a panic for the log.
type Panic struct {
	value  any
	frames []runtime.Frame // the innermost first
}

// Describe describes the current panic, for which recover has returned value. The deferred function must call it
// directly.
func Describe(value any) *Panic {
	const skip = 3 // Callers, Describe and the deferred function
	pcs := make([]uintptr, 64)
	n := runtime.Callers(skip, pcs)
	for ; n == len(pcs); n = runtime.Callers(skip, pcs) {
		pcs = make([]uintptr, 2*n)
	}
	p := &Panic{value: value}
	for frames, more := runtime.CallersFrames(pcs[:n]), true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if !strings.HasPrefix(f.Function, "runtime.") {
			p.frames = append(p.frames, f)
		}
	}
	return p
}

// InParser reports whether the panic has interrupted only parsers, and the libraries that they use.
func (p *Panic) InParser() bool {
	return !slices.ContainsFunc(p.frames, func(f runtime.Frame) bool {
		return strings.HasPrefix(f.Function, module) && (!matches(parsers, f) || matches(writers, f))
	})
}

// InStorage reports whether the panic has interrupted a queue or a log.
func (p *Panic) InStorage() bool {
	return slices.ContainsFunc(p.frames, func(f runtime.Frame) bool { return matches(storage, f) })
}

func matches(patterns []string, f runtime.Frame) bool {
	name, own := strings.CutPrefix(f.Function, module)
	return own && slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, name)
		return ok
	})
}

// Error implements error. It shows the value only if the runtime has made it, because any other may quote the input.
func (p *Panic) Error() string {
	if err, ok := p.value.(runtime.Error); ok {
		return "panic: " + err.Error()
	}
	return fmt.Sprintf("panic with a value of type %T", p.value)
}

// Stack returns the interrupted functions in one line, the innermost first. Their arguments are left out.
func (p *Panic) Stack() string {
	calls := make([]string, len(p.frames))
	for i, f := range p.frames {
		calls[i] = fmt.Sprintf("%s (%s:%d)", path.Base(f.Function), path.Base(f.File), f.Line)
	}
	return strings.Join(calls, " < ")
}
