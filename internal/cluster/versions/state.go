package versions

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A State is the cluster version and the progress of an upgrade, after one entry of the consensus log. It is immutable.
type State struct {
	Finalized int   // the cluster version: no node can go back to a program without it
	Active    int   // the version whose features are allowed; it follows Finalized when all nodes have recorded that
	Held      bool  // an operator has stopped the automatic finalisation
	Changed   int64 // when a node has last started with another program, in Unix milliseconds
	Nodes     []Node
}

// A Node is a member of the cluster, or the single node.
type Node struct {
	Name string // "" for a single node
	Program
	Running bool
}

// Target returns the cluster version that the upgrade leads to: the newest that any node supports. It is Finalized if
// there is no upgrade.
func (s *State) Target() int {
	target := s.Finalized
	for _, n := range s.Nodes {
		target = max(target, n.Newest)
	}
	return target
}

// older returns the names of the nodes that do not support a cluster version, as a part of a sentence.
func (s *State) older(version int) string {
	return s.names(func(n Node) bool { return !n.Supports(version) })
}

func (s *State) names(of func(Node) bool) string {
	var names []string
	for _, n := range s.Nodes {
		if of(n) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// CheckFinalize returns the reason why the cluster cannot change to a version now, or nil. A node that is down may
// be going back to an earlier release.
func (s *State) CheckFinalize(version int) error {
	if older := s.older(version); older != "" {
		return fmt.Errorf("cluster version %d is not supported by the Warren of %s: upgrade all nodes first",
			version, older)
	}
	if down := s.names(func(n Node) bool { return !n.Running }); down != "" {
		return NodesDown(down)
	}
	return nil
}

// NodesDown returns the refusal to finalise without the named nodes.
func NodesDown(names string) error {
	return fmt.Errorf("an upgrade is finalised only while all nodes run: start %s, or remove what is gone for good "+
		"with 'mqctl forget_cluster_node'", names)
}

// FinalizeAt returns when the upgrade is finalised automatically, if all nodes run then. after is the setting, in which
// 0 means never. ok is false if there is no such time.
func (s *State) FinalizeAt(after time.Duration) (at time.Time, ok bool) {
	if target := s.Target(); after == 0 || s.Held || target == s.Finalized || s.older(target) != "" {
		return at, false
	}
	return time.UnixMilli(s.Changed).Add(after), true
}

// Waiting returns the features that this program has, and that the cluster does not allow yet.
func (s *State) Waiting() (waiting []Feature) {
	for _, f := range features {
		if f.Version > s.Active {
			waiting = append(waiting, f)
		}
	}
	return waiting
}

// A Gate tells which features a node may use. Any goroutine may call its methods. The zero Gate, like the nil Gate, has
// the cluster version First.
//
// Once a Gate allows a feature, the Gate never refuses that feature again, and every node can read the feature. While
// a change of definitions is applied, the Gates of all nodes give the same answer.
type Gate struct{ state atomic.Pointer[State] }

var initial = State{Finalized: First, Active: First}

// Set replaces the state. Only the goroutine that applies the consensus log calls it.
func (g *Gate) Set(s *State) { g.state.Store(s) }

// State returns the current state.
func (g *Gate) State() *State {
	if g == nil || g.state.Load() == nil {
		return &initial
	}
	return g.state.Load()
}

// Allows reports whether f may be used. It is for the choice between two formats, and cheap enough for each message.
func (g *Gate) Allows(f Feature) bool { return f.Version <= g.State().Active }

// Require returns nil if f may be used. Otherwise it returns the client's error, which says what f waits for.
func (g *Gate) Require(f Feature) error {
	s := g.State()
	if f.Version <= s.Active {
		return nil
	}
	remedy := "run 'mqctl upgrade finalize'"
	if older := s.older(f.Version); older != "" {
		remedy = "upgrade " + older + ", and " + remedy
	}
	return amqp.Errorf(amqp.PreconditionFailed, "%s"+needsVersion+"%d, and the cluster has version %d: %s",
		f.Name, f.Version, s.Active, remedy)
}

const needsVersion = " needs cluster version "

// IsRefusal reports whether err is from Require.
func IsRefusal(err error) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return ok && e.Code == amqp.PreconditionFailed && strings.Contains(e.Text, needsVersion)
}
