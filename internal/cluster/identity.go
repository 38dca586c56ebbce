package cluster

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/warrenmq/warren/internal/machine"
)

// An ID consists of 16 random bytes that permanently identify a node or a cluster. The zero ID means none.
type ID [16]byte

// NewID returns a new random ID.
func NewID() (id ID) {
	rand.Read(id[:]) // never fails
	return id
}

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// MarshalText and UnmarshalText represent an ID in JSON as String does.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

func (id *ID) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(id)) {
		return fmt.Errorf("%q is not a node's id", text)
	}
	if _, err := hex.Decode(id[:], text); err != nil {
		return fmt.Errorf("%q is not a node's id", text)
	}
	return nil
}

// less determines which of two nodes dials the other.
func (id ID) less(other ID) bool { return bytes.Compare(id[:], other[:]) < 0 }

// An Identity identifies one incarnation of a node.
type Identity struct {
	Node    ID
	Cluster ID     // zero if the node does not belong to a cluster
	Start   uint32 // number of the incarnation, which grows with each start

	// Former are the IDs that the cluster had before it was recovered. They are not sent to other nodes.
	Former []ID

	// process is random for each start. If two processes have the same Node and Start but differ in process, the data
	// folder was copied. If process is the same, it is one process that has reconnected.
	process ID
}

// Is reports whether both are the same process.
func (i Identity) Is(other Identity) bool { return i.Node == other.Node && i.process == other.process }

// Succeeds returns nil if i is the same process as former, or a later start of its node. Otherwise the data folder was
// copied or restored, and the error explains it.
func (i Identity) Succeeds(former Identity) error { return former.checkSuccessor(i, false) }

// MarshalText and UnmarshalText are for storing the identity of a process.
func (i Identity) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, i.introduction()), nil }

func (i *Identity) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) != introductionSize {
		return fmt.Errorf("%q is not a node's identity", text)
	}
	*i = parseIntroduction(b)
	return nil
}

// IdentityFile is a state file in the data folder. Copying the folder copies the node's identity, which other nodes
// detect: see refusal.go.
const IdentityFile = "node.json"

type identityRecord struct {
	Node    ID     `json:"node"`
	Cluster ID     `json:"cluster"`
	Former  []ID   `json:"former,omitempty"`
	Start   uint32 `json:"start"`
	Checkpoint
}

// A Checkpoint is what a node needs in order to notice and to repair a loss in its log of definitions. It is stored
// with the identity, apart from that log.
type Checkpoint struct {
	Applied uint64        `json:"applied,omitempty"` // index of a committed entry that the log has had
	Peers   map[ID]string `json:"peers,omitempty"`   // addresses of the other nodes
	Inode   uint64        `json:"inode,omitempty"`   // of the log's folder; a copy of the folder has another
}

// readIdentity reads the record of a data folder. The error wraps fs.ErrNotExist if the folder has none.
func readIdentity(disk machine.Disk, dir string) (identityRecord, error) {
	r, err := ReadState[identityRecord](disk, dir, IdentityFile)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return r, fmt.Errorf("read the node's identity: %w", err)
	}
	if err != nil || r.Node == (ID{}) {
		return r, fmt.Errorf(`%s does not say who this node is: restore the file from a backup of any age, `+
			`or write {"node":"ID"} into it, with the ID that the node has logged with "accepting cluster connections"`,
			filepath.Join(dir, IdentityFile))
	}
	return r, nil
}

// ReadIdentity returns the identity of the node with the given data folder, without counting a start.
func ReadIdentity(disk machine.Disk, dir string) (Identity, error) {
	r, err := readIdentity(disk, dir)
	return Identity{Node: r.Node, Cluster: r.Cluster, Former: r.Former}, err
}

// RepairIdentity is RepairState for the identity.
func RepairIdentity(disk machine.Disk, dir string) (fault string, err error) {
	return RepairState[identityRecord](disk, dir, IdentityFile)
}

// CheckIdentity is CheckState for the identity.
func CheckIdentity(disk machine.Disk, dir string) map[string]error {
	return CheckState[identityRecord](disk, dir, IdentityFile)
}

// OpenIdentity returns the identity for a new start of the node with the given data folder, or creates a new node. The
// caller must have locked the folder. The new count is on disk when it returns, so two starts have the same number only
// if the folder was copied or restored; see Net.Release.
func OpenIdentity(disk machine.Disk, dir string) (Identity, error) {
	r, err := readIdentity(disk, dir)
	if errors.Is(err, fs.ErrNotExist) {
		r.Node = NewID()
	} else if err != nil {
		return Identity{}, err
	}
	r.Start++
	if err := r.save(disk, dir); err != nil {
		return Identity{}, err
	}
	return Identity{Node: r.Node, Cluster: r.Cluster, Former: r.Former, Start: r.Start, process: NewID()}, nil
}

// ReadCheckpoint returns the checkpoint of the node with the given data folder. It is zero if none was saved.
func ReadCheckpoint(disk machine.Disk, dir string) (Checkpoint, error) {
	r, err := readIdentity(disk, dir)
	return r.Checkpoint, err
}

// UpdateCheckpoint changes the checkpoint of the node with the given data folder, and returns when it is on disk.
func UpdateCheckpoint(disk machine.Disk, dir string, change func(*Checkpoint)) error {
	return updateIdentity(disk, dir, func(r *identityRecord) { change(&r.Checkpoint) })
}

var updating sync.Mutex // held by updateIdentity

func updateIdentity(disk machine.Disk, dir string, change func(*identityRecord)) error {
	updating.Lock()
	defer updating.Unlock()
	r, err := readIdentity(disk, dir)
	if err != nil {
		return err
	}
	change(&r)
	return r.save(disk, dir)
}

func (r identityRecord) save(disk machine.Disk, dir string) error {
	if err := WriteState(disk, dir, IdentityFile, r); err != nil {
		return fmt.Errorf("write the node's identity: %w", err)
	}
	return nil
}
