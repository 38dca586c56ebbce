package consensus

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// await returns the error of a future, or raft.ErrRaftShutdown if raft has stopped without answering it.
//
// Raft's Shutdown abandons the entries that are committed but not applied yet, and a transfer of the leadership that
// has not begun. Error would block for ever on their futures. Close cannot wait for them before the shutdown, since a
// leader without a majority commits nothing, and a goroutine that waited in the caller's place would leak. But Error
// also ends with the future's ShutdownCh, which raft sets for its own futures only. The field is exported and its type
// is not, hence the reflection. Only Error reads it.
func (g *Group) await(f raft.Future) error {
	if v := reflect.Indirect(reflect.ValueOf(f)); v.CanAddr() { // otherwise it has failed already
		if field := v.FieldByName("ShutdownCh"); field.CanSet() {
			field.Set(reflect.ValueOf(g.raftEnded))
		}
	}
	return f.Error()
}
