package node

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

// runChanges is an environment variable with a data directory. It makes the test binary change the definitions of a
// node there until it is killed.
const runChanges = "WARREN_TEST_CHANGES_DATA"

const changes = 1000

// unnamed returns the settings of a node whose default user has no password, because its hash would differ each time.
func unnamed(dir string) *config.Config {
	c := local(dir)
	c.DefaultPass = ""
	return c
}

// beChanger makes one change after the other, and prints a dot for each that is done.
func beChanger(dir string) {
	n, err := Start(context.Background(), machine.OS, unnamed(dir), logging.New())
	for i := 0; i < changes && err == nil; i++ {
		err = changeDefinitions(n.broker, i)
		if err == nil {
			_, err = os.Stdout.WriteString(".")
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	select {}
}

// changeDefinitions makes change number i, which must be atomic across a crash. Each round of ten creates and removes a
// set of related definitions.
func changeDefinitions(b *broker.Broker, i int) error {
	round := i / 10
	name, old := fmt.Sprintf("v%d", round), fmt.Sprintf("v%d", round-3)
	v, _ := b.VHost(name)
	switch i % 10 {
	case 0:
		_, err := b.PutVHost(name, &definitions.Metadata{Description: fmt.Sprint(i), Tags: []string{"a", "b"}}, "guest")
		return err
	case 1:
		_, err := transfer.Import(b, manyDefinitions(name, round), "", true)
		return err
	case 2:
		return v.SetPolicy(policy.Policy{
			Name: "p", Pattern: "^q", Priority: int64(i), Definition: map[string]any{"max-length": int64(i)},
		}, false)
	case 3:
		return v.SetPolicy(policy.Policy{
			Name: "o", Pattern: "^q", Definition: map[string]any{"expires": int64(1e9)},
		}, true)
	case 4:
		return v.SetLimit(parameter.MaxConnections, int64(i))
	case 5:
		return b.Users().PutUser(auth.User{Name: fmt.Sprint("u", round%5), Tags: []string{name}})
	case 6:
		return b.Users().SetPermission(fmt.Sprint("u", round%5), name, auth.Permission{Configure: name})
	case 7:
		return b.SetGlobalParameter("last", name)
	case 8:
		if round%2 == 0 {
			_, err := v.DeletePolicy("p", false)
			return err
		}
		_, err := b.Users().DeleteUser(fmt.Sprint("u", (round+1)%5))
		return err
	}
	_, err := b.DeleteVHost(old) // with all that is in it
	return err
}

// manyDefinitions returns a set of related definitions, sometimes more than fit into one transaction.
func manyDefinitions(vhost string, round int) *definitions.Document {
	n := 20
	if round%20 == 7 {
		n = 2000
	}
	doc := &definitions.Document{
		Users:       []definitions.User{{Name: "of " + vhost, Tags: definitions.Words{"t"}}},
		Permissions: []definitions.Permission{{User: "of " + vhost, VHost: vhost, Read: ".*"}},
		Exchanges:   []definitions.Exchange{{Name: "x", VHost: vhost, Type: "topic", Durable: true}},
	}
	for i := range n {
		q := fmt.Sprint("q", i)
		doc.Queues = append(doc.Queues, definitions.Queue{
			Name: q, VHost: vhost, Durable: true, Arguments: definitions.Object{"x-max-length": int64(i)},
		})
		doc.Bindings = append(doc.Bindings, definitions.Binding{
			Source: "x", VHost: vhost, Destination: q, DestinationType: "queue", RoutingKey: q,
		})
	}
	return doc
}

func exported(t *testing.T, b *broker.Broker) string {
	t.Helper()
	out, err := json.Marshal(transfer.Export(b))
	must(t, err)
	return string(out)
}

// A node that is killed at any moment during 1,000 changes of definitions keeps all completed changes, and all or
// nothing of the one in progress.
func TestKillDuringChanges(t *testing.T) {
	long.SkipIfShort(t)
	const kills = 2
	seed := rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 0))
	for range kills {
		dir := t.TempDir()
		v, dots := spawn(t, runChanges+"="+dir)
		done, killAt := 0, 1+rng.IntN(changes)
		for ; ; done++ {
			if _, err := dots.ReadByte(); err != nil {
				break
			}
			if done+1 == killAt {
				v.cmd.Process.Kill()
			}
		}
		v.kill()

		n, stop := begin(t, unnamed(dir))
		got := exported(t, n.broker)
		stop()
		n, stop = begin(t, unnamed(t.TempDir()))
		for i := range done {
			must(t, changeDefinitions(n.broker, i))
		}
		want := exported(t, n.broker)
		if got != want && done < changes {
			must(t, changeDefinitions(n.broker, done))
			want = exported(t, n.broker)
		}
		if got != want {
			t.Errorf("seed %d: killed after %d changes, there are\n%.3000s\nwant\n%.3000s", seed, done, got, want)
		}
		stop()
	}
}

// Binding, deleting and unbinding while the vhost is being deleted leaves nothing behind: the node starts again, and
// the vhost's name can be reused.
func TestVHostDeletedUnderLoad(t *testing.T) { bubble.Run(t, testVHostDeletedUnderLoad) }

func testVHostDeletedUnderLoad(t *testing.T) {
	dir := t.TempDir()
	n, stop := begin(t, local(dir))
	for i := range 20 {
		v, err := n.broker.AddVHost("v")
		must(t, err)
		busy := make(chan struct{})
		go func() { // ends when the vhost is gone
			defer close(busy)
			for k := 0; ; k++ {
				q, _, err := v.DeclareQueue(broker.QueueSpec{Name: fmt.Sprint("q", k%7), Durable: true}, nil, nil)
				if err != nil {
					return
				}
				v.Bind(exchange.Binding{
					Source: "amq.topic", Destination: q.Config().Name, Key: "k", Args: amqp.Table{},
				}, nil)
				if k%3 == 0 {
					v.DeleteQueue(q, false, false, nil)
				}
			}
		}()
		if i%2 == 0 {
			_, err = n.broker.PutVHost("w", nil, "")
			must(t, err)
		}
		found, err := n.broker.DeleteVHost("v")
		must(t, err)
		if !found {
			t.Fatal("the vhost is not found")
		}
		<-busy
	}
	stop()
	n, _ = begin(t, local(dir))
	if _, err := n.broker.VHost("v"); err == nil {
		t.Error("the vhost is back")
	}
}
