package consensus

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// A snapshot consists of the index of its last entry, the registry as JSON and the table (both with a length prefix),
// and the output of Definitions.
type snapshot struct {
	head  []byte
	write func(io.Writer) error
}

// Snapshot is called between two entries. The definitions are written later, while further entries are applied.
func (s *state) Snapshot() (raft.FSMSnapshot, error) {
	if err := s.faulted(); err != nil {
		return nil, err
	}
	write, err := s.defs.Snapshot()
	if err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	reg, err := json.Marshal(s.reg)
	if err != nil {
		return nil, err
	}
	return &snapshot{snapshotHead(s.index, reg, s.table), write}, nil
}

func snapshotHead(index uint64, registry []byte, t *mirror.Table) []byte {
	return pack(binary.BigEndian.AppendUint64(nil, index), registry, mirror.AppendTable(nil, t))
}

func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(s.head)
	if err == nil {
		err = s.write(sink)
	}
	if err != nil {
		sink.Cancel()
		return fmt.Errorf("write a snapshot of the definitions: %w", err)
	}
	return sink.Close()
}

func (s *snapshot) Release() {}

// Restore replaces the state with a snapshot: at startup, or after a long absence of this node.
func (s *state) Restore(from io.ReadCloser) error {
	defer from.Close()
	err := s.restore(from)
	s.haltOn(s.index+1, err)
	return err
}

func (s *state) restore(from io.Reader) error {
	if err := s.faulted(); err != nil {
		return err
	}
	r := bufio.NewReaderSize(from, 64<<10)
	index, reg, err := readRegistry(r)
	if err != nil {
		return err
	}
	if err := reg.checkSupported(s.program); err != nil { // the rest may have a later format
		return versionFault{err}
	}
	data, err := readItem(r)
	if err != nil {
		return fmt.Errorf("read a snapshot's decisions: %w", err)
	}
	table, _, err := mirror.ParseTable(data)
	if err != nil {
		return fmt.Errorf("read a snapshot's decisions: %w", err)
	}
	if err := s.setVersion(&reg, table); err != nil {
		return err
	}
	if err := s.defs.Restore(index, r); err != nil {
		return fmt.Errorf("read a snapshot's definitions: %w", err)
	}
	s.mu.Lock()
	s.index, s.reg, s.table = index, reg, table
	var last uint64
	if n := reg.find(s.self.Node); n != nil && n.Who.Is(s.self) {
		last = n.Last
	}
	s.mu.Unlock()
	s.serves = false // so that all decisions are reported again, if this process is admitted
	s.report(index, nil)
	s.onBundle(last, index, nil)
	return nil
}

// readRegistry reads the start of a snapshot: the index of its last entry, and the registry.
func readRegistry(r *bufio.Reader) (index uint64, reg registry, err error) {
	var at [8]byte
	if _, err := io.ReadFull(r, at[:]); err != nil {
		return 0, reg, fmt.Errorf("read a snapshot: %w", err)
	}
	data, err := readItem(r)
	if err == nil {
		err = json.Unmarshal(data, &reg)
	}
	if err != nil {
		return 0, reg, fmt.Errorf("read a snapshot's nodes: %w", err)
	}
	return binary.BigEndian.Uint64(at[:]), reg, nil
}

func readItem(r *bufio.Reader) ([]byte, error) {
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if n > cluster.MaxFrame*16 {
		return nil, errDamaged
	}
	data := make([]byte, n)
	_, err = io.ReadFull(r, data)
	return data, err
}
