package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/mirror"
)

// A Command is one encoded change for the group to decide.
type Command []byte

const (
	define byte = iota + 1
	boot
	forget
	removed
	down
	markGone
	drain
	queueRequest
	promote
	recovery
	silent // like down, but the processes may continue
	removable
	program // see upgrade.go, like the next three
	finalize
	activate
	hold
	force // like promote; needs versions.EntryIDs
)

// How the node's previous process has ended, as given in a boot command.
const (
	unclean uint64 = iota // it may have been killed
	clean                 // it shut down cleanly
	wiped                 // its data on disk is gone

	// checked is a flag: the command ends with the member that has closed the node's message log. Earlier builds did
	// not set it; see mirror.BootInfo.Unchecked.
	checked = 1 << 2
)

// parseBootInfo decodes what a boot command says about the previous process. rest is the items after name and address.
func parseBootInfo(was uint64, rest [][]byte) (past mirror.BootInfo, err error) {
	past.Clean, past.Unchecked = was&^checked == clean, was&checked == 0
	if past.Unchecked {
		return past, nil
	}
	if len(rest) == 0 {
		return past, errDamaged
	}
	var closedBy uint64
	_, err = readUvarints(rest[0], &closedBy)
	past.ClosedBy = mirror.MemberOf(closedBy)
	return past, err
}

// Define returns a command that passes entry to Definitions. If the result is an error, the rest of the proposal is
// skipped.
func Define(entry []byte) Command { return append(Command{define}, entry...) }

// QueueRequests returns commands with the requests of queues' leaders. The only answers are new decisions. Queues with
// the same request share a command, which has the first queue before the request and the other queues after it.
func QueueRequests(list []mirror.GroupRequest) (commands []Command) {
	positions := map[string]int{}
	var request []byte
	for i := range list {
		r := &list[i]
		request = mirror.AppendRequest(request[:0], &r.Request)
		if k, seen := positions[string(request)]; seen {
			commands[k] = binary.AppendUvarint(commands[k], uint64(r.Group))
			continue
		}
		positions[string(request)] = len(commands)
		commands = append(commands, append(newCommand(queueRequest, uint64(r.Group)), request...))
	}
	return commands
}

// Drain returns a command that bars a node from leading queues, or allows it again.
func Drain(n mirror.NodeID, on bool) Command {
	if on {
		return newCommand(drain, uint64(n), 1)
	}
	return newCommand(drain, uint64(n), 0)
}

// The remaining commands are internal to the group.

// promoteRevision ends a promote command, unless the command is mirror.LogEnd.Legacy or older.
const promoteRevision = 1

// promoteTo returns a promote or force command.
func promoteTo(kind byte, q mirror.GroupID, m mirror.Member, end mirror.LogEnd, version uint64) Command {
	damaged := uint64(0)
	if end.Damaged {
		damaged = 1
	}
	return newCommand(kind, uint64(q), uint64(m.Node), uint64(m.Boot), version,
		uint64(end.Run.Epoch), uint64(end.Run.First), uint64(end.Last), damaged, promoteRevision)
}

func newCommand(kind byte, list ...uint64) Command {
	return amqp.AppendUvarints(Command{kind}, list...)
}

var errDamaged = fmt.Errorf("malformed command, or one of a newer version: %w", errors.ErrUnsupported)

// readUvarints reads one number from the start of b for each element of list.
func readUvarints(b []byte, list ...*uint64) (rest []byte, err error) {
	c := amqp.Cursor{Rest: b}
	for _, n := range list {
		*n = c.Uvarint()
	}
	if c.Bad {
		return nil, errDamaged
	}
	return c.Rest, nil
}

// pack appends items with length prefixes, for unpack. A log entry consists of packed bundles, a bundle contains packed
// proposals, and a proposal consists of packed commands.
func pack[T ~[]byte](b []byte, items ...T) []byte {
	for _, i := range items {
		b = append(binary.AppendUvarint(b, uint64(len(i))), i...)
	}
	return b
}

func unpack(b []byte) (items [][]byte, err error) {
	c := amqp.Cursor{Rest: b}
	for len(c.Rest) > 0 && !c.Bad {
		items = append(items, c.Take(c.Uvarint()))
	}
	if c.Bad {
		return nil, errDamaged
	}
	return items, nil
}

// DefineAll returns the result of Define for each change.
func DefineAll(ops [][]byte) []Command {
	list := make([]Command, len(ops))
	for i, op := range ops {
		list[i] = Define(op)
	}
	return list
}
