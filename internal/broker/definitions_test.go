package broker

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
)

// A disk is the log of a single node in a directory.
type disk struct {
	dir string
	*consensus.Standalone
}

func (*disk) Self() mirror.NodeID                          { return 0 }
func (d *disk) Propose(ops ...[]byte) ([]any, error)       { return d.propose(true, ops) }
func (d *disk) ProposeLazily(ops ...[]byte) ([]any, error) { return d.propose(false, ops) }

func (d *disk) propose(durable bool, ops [][]byte) ([]any, error) {
	var commands []consensus.Command
	for _, op := range ops {
		commands = append(commands, consensus.Define(op))
	}
	return d.Standalone.Propose(durable, commands...)
}

// killed returns a copy of d, as kill -9 would leave it.
func (d *disk) killed(t testing.TB) *disk {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(d.dir)); err != nil {
		t.Fatal(err)
	}
	return &disk{dir: dir}
}

// restarted returns a broker restored from d, as after a restart.
func restarted(t testing.TB, d *disk) *Broker { return restartedWith(t, d, Options{}) }

func restartedWith(t testing.TB, d *disk, opt Options) *Broker {
	t.Helper()
	opt.Cluster = d
	b := New(opt)
	standalone, err := consensus.OpenStandalone(machine.OS.Disk, d.dir, b.StateMachine(), b.opt.Log)
	if err != nil {
		t.Fatal(err)
	}
	d.Standalone = standalone
	t.Cleanup(func() {
		b.Stop()
		standalone.Close()
	})
	b.Begin()
	return b
}

// durable lists the definitions of a vhost that must survive a restart, as text.
func durable(v *VHost) string {
	t := v.Table()
	var out []string
	for x := range t.Exchanges() {
		if x.Durable {
			out = append(out, fmt.Sprintf("exchange %+v", x.Spec))
		}
	}
	for q := range t.Queues() {
		if bq := QueueOf(q); q.Durable {
			c := bq.Config()
			out = append(out,
				fmt.Sprintf("queue %s number %d auto-delete %t args %v", c.Name, bq.Number(), c.AutoDelete, c.Args))
		}
	}
	for b := range t.Bindings() {
		if isDurable(t, &b) {
			out = append(out, fmt.Sprintf("binding %+v", b))
		}
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

// TestRestartKeepsWhatIsDurable makes random declarations, bindings and deletions, and checks that exactly the durable
// definitions exist after a restart: after a stop, which leaves a snapshot, and after a kill, which leaves the log.
func TestRestartKeepsWhatIsDurable(t *testing.T) {
	seed := rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 1))
	dir := t.TempDir()
	store := &disk{dir: dir}
	b := restarted(t, store)
	if _, err := b.AddVHost("v"); err != nil {
		t.Fatal(err)
	}
	ok := func() error { return nil }
	args := func() amqp.Table {
		if rng.IntN(2) == 0 {
			return nil
		}
		return amqp.Table{{Name: "x-max-length", Value: int32(rng.IntN(3))}}
	}
	numbers := map[uint64]string{}
	for round := range long.Rounds(20) {
		v, err := b.VHost("v")
		if err != nil {
			t.Fatal(err)
		}
		for range 200 {
			name := string(rune('a' + rng.IntN(6)))
			binding := exchange.Binding{
				Source: name, Destination: string(rune('a' + rng.IntN(6))), ToExchange: rng.IntN(3) == 0,
				Key: string(rune('k' + rng.IntN(2))), Args: args(),
			}
			if rng.IntN(4) == 0 {
				binding.Source = "amq.direct"
			}
			switch rng.IntN(8) { // refusals are part of the test
			case 0, 1:
				s := QueueSpec{Name: name, Durable: rng.IntN(3) > 0, AutoDelete: rng.IntN(3) == 0, Args: args()}
				q, _, err := v.DeclareQueue(s, nil, ok)
				if err == nil && q.Config().Durable {
					id := fmt.Sprintf("%p", q)
					if had := numbers[q.Number()]; had != "" && had != id {
						t.Fatalf("seed %d: number %d is %s's and %s's", seed, q.Number(), had, id)
					}
					numbers[q.Number()] = id
				}
			case 2:
				v.DeclareExchange(exchange.Spec{
					Name: name, Type: "direct", Durable: rng.IntN(3) > 0, AutoDelete: rng.IntN(3) == 0,
				}, nil, ok)
			case 3, 4, 5:
				v.Bind(binding, nil)
			case 6:
				v.Unbind(binding, nil)
			case 7:
				if rng.IntN(2) == 0 {
					v.DeleteExchange(name, false, nil)
				} else if q, err := v.Queue(name, nil); err == nil {
					v.DeleteQueue(q, false, false, nil)
				}
			}
		}
		want := durable(v)
		former := store
		if round%4 != 0 {
			store = store.killed(t)
		}
		if err := former.Close(); err != nil {
			t.Fatal(err)
		}
		b = restarted(t, store)
		again, err := b.VHost("v")
		if err != nil {
			t.Fatal(err)
		}
		if got := durable(again); got != want {
			t.Fatalf("seed %d, round %d: restored\n%s\nwant\n%s", seed, round, got, want)
		}
		if again.hasTransient() {
			t.Fatalf("seed %d, round %d: transient objects have survived", seed, round)
		}
		clear(numbers) // the queues have new addresses
		for q := range again.Table().Queues() {
			numbers[QueueOf(q).Number()] = fmt.Sprintf("%p", QueueOf(q))
		}
	}
	store.Close()
}

// TestRestoreRefuses checks that contradictory definitions are refused with the name of the wrong one.
func TestRestoreRefuses(t *testing.T) {
	v := []vhostRecord{{Name: "v"}}
	odd := exchange.Spec{Name: "x", Type: "odd"}
	soon := QueueSpec{Name: "q", Args: amqp.Table{{Name: "x-expires", Value: "soon"}}}
	loose := exchange.Binding{Source: "amq.topic", Destination: "q"}
	for want, x := range map[string]*snapshot{
		"queue 'q': there is no vhost 'v'": {queues: []queueItem{{vhost: "v", spec: QueueSpec{Name: "q"}}}},
		"exchange 'x' of vhost 'v': ":      {vhosts: v, exchanges: []exchangeItem{{vhost: "v", spec: odd}}},
		"queue 'q' of vhost 'v': ":         {vhosts: v, queues: []queueItem{{vhost: "v", spec: soon}}},
		"binding to 'q' of vhost 'v': ":    {vhosts: v, bindings: []bindingItem{{"v", loose}}},
	} {
		if err := New(Options{}).load(x); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%+v: %v, want %s...", x, err, want)
		}
	}
}

// A full is a Standalone whose disk can run out of space.
type full struct {
	Standalone
	err error
}

func (f *full) Ready() error { return f.err }

func (f *full) Propose(ops ...[]byte) ([]any, error) {
	if f.err != nil {
		return nil, f.err
	}
	return f.Standalone.Propose(ops...)
}

// TestChangesThatCannotBeKept checks that a change that cannot be written is refused before it has an effect, with an
// error text for the client.
func TestChangesThatCannotBeKept(t *testing.T) {
	b := New(Options{})
	store := &full{Standalone: b.standalone}
	b.standalone, b.opt.Cluster = store, store
	v, err := b.AddVHost("v")
	if err != nil {
		t.Fatal(err)
	}
	ok := func() error { return nil }
	q, _, err := v.DeclareQueue(QueueSpec{Name: "q", Durable: true}, nil, ok)
	if err != nil {
		t.Fatal(err)
	}
	bound := exchange.Binding{Source: "amq.direct", Destination: "q", Key: "k"}
	if err := v.Bind(bound, nil); err != nil {
		t.Fatal(err)
	}
	if err := v.DeclareExchange(exchange.Spec{Name: "x", Type: "fanout", Durable: true}, nil, ok); err != nil {
		t.Fatal(err)
	}
	huge := amqp.Table{{Name: "note", Value: strings.Repeat("x", maxDefinition)}}
	tooLarge := QueueSpec{Name: "huge", Durable: true, Args: huge}
	if _, _, err := v.DeclareQueue(tooLarge, nil, ok); amqp.CodeOf(err) != amqp.PreconditionFailed {
		t.Errorf("a huge queue: %v", err)
	}
	before := durable(v)
	store.err = errors.New("no room")
	_, vhostErr := b.AddVHost("w")
	_, _, declareErr := v.DeclareQueue(QueueSpec{Name: "r", Durable: true}, nil, ok)
	_, deleteErr := v.DeleteQueue(q, false, false, nil)
	for what, err := range map[string]error{
		"a vhost": vhostErr, "a queue": declareErr, "a queue's deletion": deleteErr,
		"an exchange":            v.DeclareExchange(exchange.Spec{Name: "y", Type: "fanout", Durable: true}, nil, ok),
		"an exchange's deletion": v.DeleteExchange("x", false, nil),
		"a binding":              v.Bind(exchange.Binding{Source: "x", Destination: "q"}, nil),
		"a binding's removal":    v.Unbind(bound, nil),
	} {
		if amqp.CodeOf(err) != amqp.InternalError || !strings.Contains(err.Error(), "no room") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if got := durable(v); got != before {
		t.Errorf("%s\nbecame\n%s", before, got)
	}
	if _, _, err := v.DeclareQueue(QueueSpec{Name: "t"}, nil, ok); err != nil {
		t.Errorf("a transient queue: %v", err)
	}
}

// An exchange that is deleted automatically stays deleted after a kill, even if a transient queue was the cause.
func TestTransientCauseOfDurableEffect(t *testing.T) {
	store := &disk{dir: t.TempDir()}
	v, err := restarted(t, store).AddVHost("v")
	if err != nil {
		t.Fatal(err)
	}
	ok := func() error { return nil }
	spec := exchange.Spec{Name: "x", Type: "fanout", Durable: true, AutoDelete: true}
	if err := v.DeclareExchange(spec, nil, ok); err != nil {
		t.Fatal(err)
	}
	q, _, err := v.DeclareQueue(QueueSpec{Name: "q"}, nil, ok)
	if err := errors.Join(err, v.Bind(exchange.Binding{Source: "x", Destination: "q"}, nil)); err != nil {
		t.Fatal(err)
	}
	if _, err := v.DeleteQueue(q, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := restarted(t, store.killed(t)).find("v").Exchange("x"); err == nil {
		t.Error("the exchange is back")
	}
}

// The late deletion of a transient queue leaves a new queue of the same name alone, also when the log is applied again.
func TestLateDeletionSparesSuccessor(t *testing.T) {
	d := &disk{dir: t.TempDir()}
	v, err := restarted(t, d).AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	var former *Queue
	for _, durable := range []bool{false, false, true} {
		q, _, err := v.DeclareQueue(QueueSpec{Name: "q", Durable: durable}, nil, nil)
		if err == nil && former != nil {
			_, err = v.DeleteQueue(former, false, false, nil)
		}
		if now, _ := v.Queue("q", nil); err != nil || now != q {
			t.Fatalf("the new queue is gone, %v", err)
		}
		former = q
		if !durable {
			v.DeleteQueue(q, false, false, nil)
		}
	}
	if got, want := durable(restarted(t, d.killed(t)).find("/")), durable(v); got != want {
		t.Errorf("%s\nbecame\n%s", want, got)
	}
}
