package sim

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc64"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/sim/history"
	"github.com/warrenmq/warren/internal/sim/simdisk"
	"github.com/warrenmq/warren/internal/sim/simnet"
	"github.com/warrenmq/warren/internal/sim/workload"
)

// patience is how long a healthy cluster may take for anything.
const patience = 2 * time.Minute

// A run is the simulation of one seed. It works in the current folder, and ends the program.
type run struct {
	plan
	*workload.Env
	network *simnet.Network
	traffic hash.Hash64 // of the time, the addresses and the bytes of each write

	servers    []*server // without those that were removed
	provoke    func()    // ends the wait for the next fault
	next       *server   // the victim of the next fault; nil: any
	lastServer int
	past       simdisk.Snapshot // of the bad server's disk
	bad        *server          // the only one whose disk is damaged
}

// The levels of output, from 1 on. Each includes those before it.
const (
	showEvents = 1 + iota // with the nodes' logs, and the goroutines after a failure
	showTraffic
)

// simulate runs a plan, prints the outcome, and exits. The exit status is 1 after a violation.
func simulate(p plan, verbosity int) {
	seedScheduler(p.seed)
	r := &run{plan: p, provoke: func() {}, network: simnet.New(p.seed), traffic: crc64.New(crc64.MakeTable(crc64.ISO))}
	clients := r.network.NewHost("10.0.1.1")
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return clients.DialContext(ctx, network, address)
	}
	r.Env = &workload.Env{
		History: history.New(), Dial: dial, Hosts: r.hosts, Has: hasProtocol,
		Fail: func(err error) { r.fail(err, verbosity) }, Awaited: map[string]bool{},
		Provoke: func() { r.provoke() }, RAM: p.ram,
		Single: p.nodes == 1, Failures: len(p.faults) > 0 || p.outage || p.has("drain", "replace", "upgrade"),
		Damage: p.damages(), ClockJumps: p.has("clock"), PowerCuts: p.has("power"),
		Replicated: p.damages() || p.outage,
	}
	if verbosity >= showEvents {
		r.Watch = func(e history.Event) { fmt.Println(e) }
	}
	var head []byte
	r.network.Tap = func(from, to netip.AddrPort, data []byte) {
		head = binary.BigEndian.AppendUint64(to.AppendTo(from.AppendTo(head[:0])), uint64(r.Now()))
		r.traffic.Write(head)
		r.traffic.Write(data)
		if verbosity >= showTraffic {
			r.Detailf("%v > %v: %d bytes, %x %.300q", from, to, len(data), r.traffic.Sum64(), data)
		}
	}
	r.setUp()
	r.breakThings()
	if r.outage {
		r.loseNode()
	} else {
		r.awaitProducers()
		r.awaitCluster()
		r.breakQuietly()
		r.checkCopies()
		r.drainQueues()
	}
	r.checkAll()
	r.restartIdle()
	r.pass("")
}

func (r *run) hosts() (ips []string) {
	for _, s := range r.servers {
		ips = append(ips, s.ip)
	}
	return ips
}

func (r *run) setUp() {
	for range r.nodes {
		r.addServer()
	}
	r.bad = oneOf(r.servers...)
	r.await(r.started)
	time.Sleep(time.Second) // until all nodes take mirrors
	r.await(func() error {
		for _, name := range r.workloads {
			workload.All[name](r.Env)
		}
		if r.has("backup") {
			r.Backlog(archive)
		}
		return nil
	})
	r.await(r.inSync)
}

// breakThings runs the faults, and starts the operations.
func (r *run) breakThings() {
	for _, name := range r.operations {
		r.Awaited[name] = true
		go func() { // ends with the operation
			operations[name](r)
			delete(r.Awaited, name)
		}()
	}
	over := time.After(r.length)
	r.injectFaults(r.length)
	<-over
	r.Notef("the faults have ended")
}

// awaitProducers returns when each producer has got a new confirm and has stopped, and the operations have ended.
func (r *run) awaitProducers() {
	r.Phase = workload.Recovery
	r.await(func() error {
		if len(r.Awaited) > 0 {
			return errors.Join(fmt.Errorf("progress: none by %v", slices.Sorted(maps.Keys(r.Awaited))), r.started())
		}
		return nil
	})
}

// awaitCluster returns when all nodes run, and all mirrors are in sync.
func (r *run) awaitCluster() {
	r.await(r.started)
	r.await(r.inSync)
}

// loseNode stops or kills a node of a healthy cluster. The clients must finish their work before that node is back.
func (r *run) loseNode() {
	r.awaitCluster()
	s, how := oneOf(r.servers...), oneOf("stop", "stop", "kill")
	time.Sleep(rand.N(time.Second))
	r.Notef("fault %s on %s, until all is read", how, s)
	up := faults[how](s)
	r.awaitProducers()
	r.drainQueues()
	up()
	r.awaitCluster()
}

// breakQuietly may run a few more faults, whose effects no later publish can hide.
func (r *run) breakQuietly() {
	r.Notef("the producers have stopped, and the mirrors are in sync")
	if rand.N(2) == 0 {
		r.injectFaults(time.Second)
		time.Sleep(5 * time.Second) // until the cluster has noticed the last fault
		r.awaitCluster()
	}
}

// checkCopies may make each node in turn lead the backlogs: each copy must have all confirmed messages. Then the bad
// server leads all queues that it can, so that the readers get its copies.
func (r *run) checkCopies() {
	if r.Single || rand.N(3) == 0 {
		return
	}
	for _, p := range r.Backlogs {
		for _, s := range r.servers {
			r.await(func() error { return r.checkCopy(p, s) })
		}
	}
	r.Notef("the leaders move to %s", r.bad)
	for _, queue := range r.queues() {
		r.lead(queue, r.bad) // it may have no copy, or be removed
	}
}

func (r *run) lead(queue string, s *server) error {
	_, err := r.Call("PUT", "warren/leaders/%2F/"+queue, workload.Object{"node": s.nodeName()})
	return err
}

func (r *run) checkCopy(p history.Promise, s *server) error {
	queue := p.Reader
	p.Reader = fmt.Sprintf("the copy of %s on %s", queue, s)
	err := r.lead(queue, s)
	if err == nil {
		err = r.Browse(queue, p.Reader)
	} else if strings.Contains(err.Error(), "has no synchronised mirror") { // all mirrors are in sync, so it has none
		return nil
	}
	if err != nil {
		return fmt.Errorf("progress: %w", err)
	}
	return r.MissingFor(p)
}

// drainQueues lets the readers get everything.
func (r *run) drainQueues() {
	r.Notef("all readers read")
	r.Phase = workload.Drain
	r.await(func() error { return cmp.Or(r.Invalid(), r.Missing()) })
}

// checkAll checks the history, the workloads' last promises and the copies.
func (r *run) checkAll() {
	r.await(r.quiet)
	r.check()
	for _, check := range append(r.Finally, r.quiet, r.intact) {
		r.await(check)
	}
}

// restartIdle kills a node when all is done. No acknowledged message may come back.
func (r *run) restartIdle() {
	if !r.Failures || r.Damage || rand.N(2) == 0 {
		return
	}
	s := oneOf(r.servers...)
	r.Add(history.Event{Kind: history.Idle})
	r.Notef("all is acknowledged, and %s is killed", s)
	s.down((*server).kill)()
	r.await(r.started)
	time.Sleep(3 * time.Second)
	r.check()
}

// quiet returns when nothing has been delivered for a while.
func (r *run) quiet() error {
	for before := -1; before != r.Count(history.Delivered); time.Sleep(2 * time.Second) {
		before = r.Count(history.Delivered)
	}
	return nil
}

func (r *run) check() {
	if err := r.Check(); err != nil {
		r.Fail(err)
	}
}

// await fails the run unless try succeeds in time.
func (r *run) await(try func() error) {
	err := errors.New("progress: a request is not answered, or deliveries do not end")
	defer time.AfterFunc(patience, func() { r.Fail(err) }).Stop()
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err = try()
		if err == nil {
			return
		}
		time.Sleep(pause)
	}
}

func (r *run) started() error {
	for _, s := range r.servers {
		if s.node == nil {
			return fmt.Errorf("progress: %s does not run", s)
		}
	}
	return nil
}

func (r *run) inSync() error {
	var queues []struct {
		Name, State string
		Behind      int `json:"mirrors_behind"`
	}
	if err := r.Get("queues?columns=name,state,mirrors_behind", &queues); err != nil {
		return fmt.Errorf("progress: %w", err)
	}
	for _, q := range queues {
		if q.Behind > 0 || q.State == "down" || q.State == "minority" {
			return fmt.Errorf("progress: the queue %s is %s, with %d mirrors behind", q.Name, q.State, q.Behind)
		}
	}
	return nil
}

// intact has all copies compared. Unless a disk was damaged, verify must find nothing to repair, and no node may ever
// have reported a loss.
func (r *run) intact() error {
	report, err := r.Call("POST", "verify", nil)
	if err != nil {
		return fmt.Errorf("progress: %w", err)
	}
	if r.Single && r.Damage {
		return nil
	}
	for line := range strings.Lines(string(report)) {
		var progress struct {
			Error    string
			Damaged  int
			Problems []struct{ File, Reason string }
		}
		violation := fmt.Errorf("copies: %s", strings.TrimSpace(line))
		if json.Unmarshal([]byte(line), &progress) != nil || progress.Error != "" {
			return violation
		}
		// A failed write may be half done, and a file is replaced after a failed read.
		if progress.Damaged > 0 && !r.Damage && !r.has("writes") && !r.has("reads") {
			r.Fail(violation) // the next try would find it repaired
		}
		for _, p := range progress.Problems {
			// A quarantined log has no second copy and no readers. A damaged one keeps its file until it is discarded.
			var id uint64
			if _, err := fmt.Sscanf(p.File, "(quarantined log %d)", &id); err == nil {
				r.try("DELETE", fmt.Sprint("warren/quarantine/", id), nil) // only its node knows it
			}
			// An unconfirmed message may have reached only the damaged disk. The history checks the confirmed ones.
			if !r.Damage || p.Reason != "unreadable, and no other copy is left" {
				return violation
			}
		}
	}
	loss, err := r.reportedLoss()
	if loss != "" && !r.Damage {
		r.Fail(fmt.Errorf("report: a loss without any damage: %s", loss))
	}
	return err
}

// reportedLoss describes the losses that the broker reports to its operator; "" if there is none.
func (r *run) reportedLoss() (losses string, err error) {
	var entries []struct {
		Node, Queue, Exchange, File, Cause string
		Lost                               int
		PossiblyLost                       int  `json:"possibly_lost"`
		UnknownLoss                        bool `json:"unknown_loss"`
	}
	if err := r.Get("damage", &entries); err != nil {
		return "", fmt.Errorf("progress: %w", err)
	}
	for _, e := range entries {
		if e.Lost+e.PossiblyLost > 0 || e.UnknownLoss {
			losses += fmt.Sprintf("%+v", e)
		}
	}
	return losses, nil
}

func (r *run) pass(remark string) {
	fmt.Printf("%d confirmed, %d delivered in %.0f s, traffic %016x%s\n",
		r.Count(history.Confirmed), r.Count(history.Delivered), r.Now().Seconds(), r.traffic.Sum64(), remark)
	os.Exit(0)
}

// fail prints a violation with its timeline. Damage to an only copy may break promises, if the node reports a loss.
func (r *run) fail(err error, verbosity int) {
	if r.Single && r.Damage && r.Invalid() == nil {
		if loss, _ := r.reportedLoss(); loss != "" {
			r.pass(", and a loss is reported")
		}
	}
	if verbosity >= showEvents {
		pprof.Lookup("goroutine").WriteTo(os.Stdout, 1)
	}
	violation := new(history.Violation)
	errors.As(err, &violation)
	fmt.Println(err)
	for _, e := range r.Timeline(violation.Messages...) {
		fmt.Println(e)
	}
	fmt.Printf("%9.4f the end, traffic %016x\n", r.Now().Seconds(), r.traffic.Sum64())
	os.Exit(1)
}
