package consensus

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// await returns the error of a future, or raft.ErrRaftShutdown if raft has stopped without answering the future.
//
// Raft's Shutdown abandons the entries that are committed but not yet applied, and a leadership transfer that has not
// begun. Error would block for ever on their futures. Close cannot wait for these futures before the shutdown, since a
// leader without a majority commits nothing. A goroutine that waited in the caller's place would leak. But Error also
// returns when the future's ShutdownCh is closed, which raft sets only for its own futures. The field is exported and
// its type is not, hence the reflection. Only Error reads the field.
func (g *Group) await(f raft.Future) error {
	if v := reflect.Indirect(reflect.ValueOf(f)); v.CanAddr() { // otherwise it has failed already
		if field := v.FieldByName("ShutdownCh"); field.CanSet() {
			field.Set(reflect.ValueOf(g.raftEnded))
		}
	}
	return f.Error()
}
