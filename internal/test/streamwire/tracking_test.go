package streamwire

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// hereAndElsewhere runs a test at a single node, and at a node of a cluster that does not lead the stream.
func hereAndElsewhere(t *testing.T, test func(t *testing.T, node *broker)) {
	t.Parallel()
	t.Run("here", func(t *testing.T) { test(t, startWarren(t)) })
	t.Run("elsewhere", func(t *testing.T) {
		if testing.Short() {
			t.Skip("starts a cluster")
		}
		test(t, startWitness(t))
	})
}

// addUsers creates the stream s, and the users a and b, who may not configure it.
func addUsers(t *testing.T, b *broker) (open func(user string) *peer) {
	b.prepare()
	for _, user := range []string{"a", "b"} {
		b.call("PUT", "users/"+user, `{"password": "p", "tags": ""}`)
		b.call("PUT", "permissions/v/"+user, `{"configure": "", "write": ".*", "read": ".*"}`)
	}
	open = func(user string) *peer {
		p := b.connect(t, "user="+user)
		t.Cleanup(func() { p.Close() })
		return p
	}
	open("u").do("create s")
	return open
}

func (p *peer) wantOffset(name string, want int) {
	p.t.Helper()
	p.send("query-offset " + name + " s")
	p.expect(fmt.Sprint("query-offset ok ", want))
}

func TestNamesBelongToUsers(t *testing.T) { hereAndElsewhere(t, namesBelongToUsers) }

func namesBelongToUsers(t *testing.T, node *broker) {
	open := addUsers(t, node)
	a, b, u := open("a"), open("b"), open("u")
	a.send("store-offset n s 5")
	a.wantOffset("n", 5)
	b.send("query-offset n s")
	b.expect("query-offset no-offset 0")
	b.send("store-offset only-b s 3")
	b.send("store-offset n s 9")
	b.wantOffset("n", 9)
	a.wantOffset("n", 5)
	u.send("store-offset n s 1")
	u.wantOffset("n", 1)
	a.wantOffset("n", 1)

	a.do("declare-publisher 1 p s")
	b.do("declare-publisher 1 p s")
	b.send("publish 1 800=m")
	b.confirms(1)
	a.send("query-sequence p s")
	a.expect("query-sequence ok 0")
	for _, step := range []struct {
		by *peer
		id int
	}{{a, 1}, {b, 900}, {a, 2}} {
		step.by.send(fmt.Sprintf("publish 1 %d=m", step.id))
		step.by.confirms(1)
	}
	a.send("query-sequence p s")
	a.expect("query-sequence ok 2")

	node.call("PUT", "policies/v/p", `{"pattern": "s", "apply-to": "streams", "definition": {"shared-tracking": true}}`)
	b.send("store-offset n s 7")
	b.wantOffset("n", 7)
	a.wantOffset("n", 7)
	a.wantOffset("only-b", 3)

	node.call("PUT", "permissions/v/guest", `{"configure": "", "write": ".*", "read": ".*"}`)
	deletion := client.Request{Method: "DELETE", Path: "/queues/v/s/tracking?keep=0"}
	if err := node.api.Do(t.Context(), deletion); client.Refused(err) != http.StatusUnauthorized {
		t.Errorf("a deletion without the permission to configure: %v", err)
	}
	node.call("PUT", "permissions/v/guest", `{"configure": ".*", "write": "", "read": ""}`)
	node.call("DELETE", "queues/v/s/tracking?user=&type=offset", "")
	a.wantOffset("n", 5)
}

func TestPublisherWithoutRoomForItsName(t *testing.T) {
	node := startWarren(t, "vm_memory_high_watermark.absolute", "4000000000", "warren.budget.tracking", "0.0000001")
	open := addUsers(t, node)
	a, u := open("a"), open("u")
	a.do("declare-publisher 1 old s", "declare-publisher 2 new s")
	a.send("publish 1 1=m")
	a.confirms(1)
	for stream := range 4 { // the first takes most of what any vhost may have, and the others the reserve
		u.do(fmt.Sprint("create full", stream))
		for i := range 6000 {
			u.send(fmt.Sprintf("store-offset %d full%d 1", i, stream))
		}
		u.send(fmt.Sprint("query-offset 0 full", stream))
		u.next()
	}
	a.send("publish 2 1=m")
	if f := a.next(); len(f.outcomes) != 1 || f.outcomes[0].code != "precondition-failed" {
		t.Fatalf("got %+v", f)
	}
	a.send("publish 1 2=m")
	a.confirms(1)
	node.call("PUT", "permissions/v/guest", `{"configure": ".*", "write": "", "read": ""}`)
	node.call("DELETE", "queues/v/s/tracking?name=old", "")
	a.do("declare-publisher 3 newer s")
	a.send("publish 3 1=m")
	a.confirms(1)
}

func TestReadersHearOfADeletionWhenTheStreamIsGone(t *testing.T) { hereAndElsewhere(t, hearOfDeletion) }

func hearOfDeletion(t *testing.T, node *broker) {
	open := addUsers(t, node)
	operator, reader, locator := open("u"), open("u"), open("u")
	for _, deletion := range []string{"delete o-0", "delete-super o", "delete o-0", "delete o-0"} {
		operator.do("create-super o [o-0] [0]")
		reader.do("subscribe 1 o-0 first 1")
		operator.send(deletion)
		reader.expect("metadata-update")
		locator.send("metadata [o-0]")
		if got := locator.next().text; !strings.Contains(got, "no-stream") {
			t.Fatalf("after %s: %s", deletion, got)
		}
		operator.next()
		operator.send("delete-super o")
		operator.next()
	}
}
