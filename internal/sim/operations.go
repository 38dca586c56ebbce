package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/sim/history"
	"github.com/warrenmq/warren/internal/sim/workload"
)

// operations are what an operator does during the faults. Each returns when its work is done, or the faults have ended.
// Renames, alterations and conversions are a workload.
var operations = map[string]func(*run){
	"move":      func(r *run) { repeated(r.faultMax/10, (*run).moveLeader)(r) },
	"rebalance": repeated(10*time.Second, func(r *run) { r.try("POST", "rebalance/queues", nil) }),
	"verify":    repeated(15*time.Second, func(r *run) { r.try("POST", "verify", nil) }),
	"drain":     repeated(20*time.Second, (*run).drain),
	"backup":    (*run).backUpAndRestore,
	"replace":   (*run).replaceNode,
	"upgrade":   (*run).upgrade,
}

func repeated(pauseMax time.Duration, do func(*run)) func(*run) {
	return func(r *run) {
		for {
			due := time.Now().Add(rand.N(pauseMax))
			for time.Now().Before(due) && r.Phase == workload.Faults {
				time.Sleep(min(time.Until(due), time.Second))
			}
			if r.Phase != workload.Faults {
				return
			}
			do(r)
		}
	}
}

// try makes a request, which may fail.
func (r *run) try(method, path string, body workload.Object) error {
	r.Notef("%s %s %v", method, path, slices.Collect(maps.Values(body)))
	_, err := r.Call(method, path, body)
	if err != nil {
		r.Detailf("%v", err)
	}
	return err
}

// insist repeats a step until it succeeds.
func (r *run) insist(what string, step func() error) {
	r.Notef("%s begins", what)
	for err := step(); err != nil; err = step() {
		r.Detailf("%s: %v", what, err)
		time.Sleep(2 * time.Second)
	}
	r.Notef("%s is done", what)
}

func (r *run) insistOnPost(path string) {
	r.insist(path, func() error {
		_, err := r.Call("POST", path, nil)
		return err
	})
}

// queues returns the name of each queue, and for a partition the query too; none after an error.
func (r *run) queues() (names []string) {
	var queues []struct {
		Name       string
		Partitions []struct{}
	}
	r.Get("queues?columns=name,partitions.partition", &queues)
	for _, q := range queues {
		if q.Partitions == nil {
			names = append(names, q.Name)
		}
		for i := range q.Partitions {
			names = append(names, fmt.Sprint(q.Name, "?partition=", i))
		}
	}
	return names
}

func (r *run) moveLeader() {
	if queues := r.queues(); len(queues) > 0 {
		r.try("PUT", "warren/leaders/%2F/"+oneOf(queues...),
			workload.Object{"node": oneOf(r.servers...).nodeName()})
	}
}

func (r *run) drain() {
	s := oneOf(r.servers...)
	path := "warren/nodes/" + s.nodeName()
	if r.try("POST", path+"/drain", nil) != nil { // the request may yet arrive
		defer func() { s.down((*server).stop)() }()
	}
	time.Sleep(rand.N(5 * time.Second))
	for slices.Contains(r.servers, s) && r.try("POST", path+"/revive", nil) != nil {
		time.Sleep(5 * time.Second)
	}
}

// archive is the queue of backUpAndRestore.
const archive = "archive"

// backUpAndRestore restores a queue under another name. The copy must have all that was confirmed before the backup.
func (r *run) backUpAndRestore() {
	ctx := context.Background()
	api := func() *client.Client {
		c, _ := client.New(client.Options{URL: "http://guest:guest@" + oneOf(r.servers...).ip + ":15672", Dial: r.Dial})
		return c
	}
	repository, err := backup.Open("backups", nil)
	if err != nil {
		r.Fail(fmt.Errorf("setup: %w", err))
	}
	promise := history.Promise{Source: archive, Order: history.Strict}
	var manifest *backup.Manifest
	for range 2 { // the second backup shares blocks with the first
		time.Sleep(rand.N(r.length / 2))
		r.insist("a backup", func() (err error) {
			promise.Before = r.Now()
			manifest, err = repository.Create(ctx, api(), backup.CreateOptions{Wait: 5 * time.Second})
			if err == nil && slices.ContainsFunc(manifest.Logs, func(l *backup.Log) bool {
				return l.Name == archive && (l.Missing != "" || l.Unreadable > 0)
			}) {
				return errors.New("it is incomplete")
			}
			return err
		})
	}
	r.insist("the restore", func() error {
		promise.Reader = fmt.Sprint("restored-", r.Now().Milliseconds())
		options := backup.RestoreOptions{VHost: "/", Queues: []string{archive}, As: promise.Reader}
		restored, err := repository.Restore(ctx, api(), manifest, options)
		if err != nil {
			return err
		}
		err = restored.AwaitMirrors(ctx, api(), func() {})
		// Until now the queue had one copy. If that was damaged, the operator must hear of it, and begins again.
		if loss, _ := r.reportedLoss(); r.Damage && strings.Contains(loss, promise.Reader) {
			r.Call("DELETE", "queues/%2F/"+promise.Reader, nil)
			return errors.New("a loss is reported")
		}
		return err
	})
	r.ExpectBacklog(promise)
}

// replaceNode adds a node, and then removes another one, unless that has the last copy of a queue.
func (r *run) replaceNode() {
	time.Sleep(rand.N(r.length / 2))
	old := oneOf(r.servers...)
	r.awaitStart(r.addServer())
	time.Sleep(rand.N(5 * time.Second))
	up := old.down((*server).stop)
	r.insist("the removal of "+old.name, func() error {
		_, err := r.Call("DELETE", "warren/nodes/"+old.nodeName(), nil)
		switch {
		case err == nil || strings.Contains(err.Error(), "has no node"):
			r.servers = old.others()
		case strings.Contains(err.Error(), "--force"):
			r.Notef("%s has a last copy, and stays", old)
			up()
		default:
			return err
		}
		return nil
	})
}

func (r *run) awaitStart(s *server) {
	r.Notef("%s starts", s)
	for s.node == nil && slices.Contains(r.servers, s) {
		time.Sleep(100 * time.Millisecond)
	}
}

// upgrade restarts each node as the next release, and finalises the upgrade.
func (r *run) upgrade() {
	time.Sleep(rand.N(r.length / 2))
	broker.AddTestFeature()
	for _, s := range slices.Clone(r.servers) {
		r.Notef("%s stops for its upgrade", s)
		s.down((*server).stop)()
		r.awaitStart(s)
	}
	r.insistOnPost("warren/upgrade/finalize")
}
