package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
)

// copyTo adds to a report the entries from the index from to r.Last. If the log does not reach back that far, it adds
// the snapshot and all entries that are left.
func (s *logStore) copyTo(r *report, from uint64) (err error) {
	index := r.Last.Index
	for ; index >= max(from, 1); index-- {
		l := new(raft.Log)
		if err := s.GetLog(index, l); err == raft.ErrLogNotFound {
			break
		} else if err != nil {
			return err
		}
		r.Entries = append(r.Entries, l)
	}
	if index >= from {
		r.Snapshot, r.State, err = s.snapshot()
	}
	// Raft accepts the entries after a snapshot only from a log that still has the snapshot's last entry.
	if m := r.Snapshot; m != nil && m.Index == index {
		r.Entries = append(r.Entries, &raft.Log{Index: m.Index, Term: m.Term, Type: raft.LogNoop})
	}
	slices.Reverse(r.Entries)
	return err
}

// termAt returns the term of the entry at index, 0 if the store does not have that entry.
func (s *logStore) termAt(index uint64) (uint64, error) {
	var l raft.Log
	if err := s.GetLog(index, &l); err != nil && err != raft.ErrLogNotFound {
		return 0, err
	}
	return l.Term, nil
}

// adopt makes the store's log equal to a greater log. This log is known to be committed up to the index committed, and
// r is a copy of the greater log from that index on. If the two logs differ in a committed entry, adopt changes nothing
// and returns errDiverged.
//
// The effect is that of late messages from the leader that wrote the other log's last entry. If adopt has to delete
// entries that may be committed, the log stays marked as incomplete.
func (s *logStore) adopt(r *report, committed uint64) error {
	if r.Last.Index < committed {
		return errDiverged
	}
	if len(r.Entries) == 0 || r.Snapshot == nil && r.Entries[0].Index > max(committed, 1) {
		return errors.New("the copy of the log has a gap")
	}
	same := 0 // number of leading entries that the store has already
	for i, l := range r.Entries {
		term, err := s.termAt(l.Index)
		if snapshot := s.history.newestSnapshot(); l.Index == snapshot.Index && snapshot.Term != l.Term {
			return errDiverged
		}
		switch {
		case err != nil:
			return err
		case term != 0 && term != l.Term && l.Index <= committed:
			return errDiverged
		case term == l.Term && same == i:
			same++
		}
	}
	keep := uint64(0) // index of the last entry to keep
	if same > 0 {
		keep = r.Entries[same-1].Index
	} else if err := s.markIncomplete(); err != nil {
		return err
	}
	if err := s.deleteEntries(keep+1, math.MaxUint64); err != nil {
		return err
	}
	if r.Snapshot != nil {
		if err := s.saveSnapshot(r.Snapshot, r.State); err != nil {
			return err
		}
	}
	if err := s.StoreLogs(r.Entries[same:]); err != nil {
		return err
	}
	return s.loadHistory()
}

// abstain raises the store's term to term, and uses up the node's vote in that term. The node may have voted in the
// term already, and have lost the record of its vote.
func (s *logStore) abstain(term uint64) error {
	current, err := s.GetUint64(currentTerm)
	if err != nil && err != kv.ErrNotFound {
		return err
	}
	term = max(term, current)
	voted, err := s.GetUint64(voteTerm)
	if err != nil && err != kv.ErrNotFound || voted == term {
		return err
	}
	number := binary.BigEndian.AppendUint64(nil, term)
	s.mu.Lock()
	defer s.mu.Unlock()
	err = s.db.Write(putStable(currentTerm, number), putStable(voteTerm, number), putStable(voteCandidate, []byte("-")))
	if err != nil {
		return fmt.Errorf("save the term: %w", err)
	}
	return nil
}
