package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
)

func golden(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile("../../testdata/definitions/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// sections makes a document comparable: it returns each entry as JSON, sorted, without data about the broker itself.
func sections(t *testing.T, data []byte) string {
	t.Helper()
	var doc map[string]any
	if err := json.Unmarshal(data, &doc); err != nil {
		t.Fatal(err)
	}
	var out []string
	for name, v := range doc {
		list, ok := v.([]any)
		if !ok {
			continue // versions
		}
		out = append(out, name)
		for _, e := range list {
			if e.(map[string]any)["name"] == "internal_cluster_id" {
				continue // differs between clusters
			}
			b, _ := json.Marshal(e)
			out = append(out, name+" "+string(b))
		}
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

// differ fails the test unless two lists have the same lines, and prints the lines that are only in one of them.
func differ(t *testing.T, what, got, want string) {
	t.Helper()
	if got == want {
		return
	}
	a, b := strings.Split(got, "\n"), strings.Split(want, "\n")
	only := func(a, b []string) string {
		inB := func(l string) bool { return slices.Contains(b, l) }
		return strings.Join(slices.DeleteFunc(slices.Clone(a), inB), "\n")
	}
	t.Errorf("%s: there is\n%s\nand not\n%s", what, only(a, b), only(b, a))
}

func exported(t *testing.T, doc *definitions.Document) string {
	t.Helper()
	b, err := json.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	return sections(t, b)
}

// TestRabbitMQsDefinitionsComeBack imports definitions exported by RabbitMQ 3.13.7, and checks that the export is the
// same, also after a restart, except for transient definitions. A file of 3.10.8 gives the definitions that RabbitMQ
// 3.13.7 makes of it.
func TestRabbitMQsDefinitionsComeBack(t *testing.T) {
	data := golden(t, "rabbitmq-3.13.7.json")
	want := sections(t, []byte(data))
	for _, from := range []string{data, golden(t, "rabbitmq-3.10.8.json")} {
		dir := t.TempDir()
		store := &disk{dir: dir}
		b := restarted(t, store)
		if _, err := ImportFunc(b, parse(t, from), "", true); err != nil {
			t.Fatal(err)
		}
		differ(t, "exported", exported(t, ExportFunc(b)), want)
		if _, err := ImportFunc(b, parse(t, from), "", true); err != nil { // a second import changes nothing
			t.Fatal(err)
		}
		differ(t, "imported twice and exported", exported(t, ExportFunc(b)), want)
		store.Close()
		store = &disk{dir: dir}
		lasting := slices.DeleteFunc(strings.Split(want, "\n"), func(line string) bool {
			return strings.Contains(line, `"durable":false`) || strings.Contains(line, `"destination":"transient"`)
		})
		differ(t, "after a restart", exported(t, ExportFunc(restarted(t, store))), strings.Join(lasting, "\n"))
		store.Close()
	}
}

// TestVHostsDefinitions imports the definitions of one vhost into another.
func TestVHostsDefinitions(t *testing.T) {
	data := golden(t, "rabbitmq-3.13.7-vhost.json")
	for _, from := range []string{data, golden(t, "rabbitmq-3.10.8-vhost.json")} {
		b := restarted(t, &disk{dir: t.TempDir()})
		v, err := b.AddVHost("copy")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ImportIntoFunc(v, parse(t, from), "", true); err != nil {
			t.Fatal(err)
		}
		differ(t, "exported", exported(t, ExportVHostFunc(v)), sections(t, []byte(data)))
	}
}

// TestOtherVersionsDefinitions checks the notations of other versions.
func TestOtherVersionsDefinitions(t *testing.T) {
	b := restarted(t, &disk{dir: t.TempDir()})
	if _, err := ImportFunc(b, parse(t, `{
		"rabbit_version": "4.1.2", "explanation": "new members do no harm",
		"users": [{"name": "u", "password": "p", "tags": ["a"], "limits": [],
			"permissions": {"new": {"configure": "c", "write": "w", "read": "r"}}}],
		"vhosts": [
			{"name": "new", "description": "top", "tags": ["x"], "default_queue_type": "quorum",
				"limits": [{"name": "max-queues", "value": 9}],
				"metadata": {"description": "below", "tags": [], "default_queue_type": "quorum",
				"protected_from_deletion": true}},
			{"name": "old", "metadata": {"description": "below", "tags": ["y"], "tracing": true},
				"default_queue_type": "undefined"}],
		"queues": [{"name": "q", "vhost": "new", "type": "quorum", "durable": true, "auto_delete": false},
			{"name": "c", "vhost": "new", "type": "classic", "durable": true, "auto_delete": false, "arguments": {}}],
		"bindings": [{"source": "amq.topic", "vhost": "new", "destination": "amq.gen-gone",
			"destination_type": "queue", "routing_key": "k"},
			{"source": "", "vhost": "new", "destination": "q", "destination_type": "queue", "routing_key": "q"}],
		"policies": [{"vhost": "new", "name": "p", "pattern": "", "apply-to": "quorum_queues",
			"definition": {"delivery-limit": -1}, "priority": 1}]
	}`), "", true); err != nil {
		t.Fatal(err)
	}
	v, _ := b.VHost("new")
	m := v.Metadata()
	if m.Description != "top" || !slices.Equal(m.Tags, []string{"x"}) || m.DefaultQueueType != "quorum" ||
		m.Tracing || !m.Protected {
		t.Errorf("new: %+v", m)
	}
	if _, err := b.DeleteVHost("new"); err != ProtectedError("new") {
		t.Errorf("deleting a protected vhost: %v", err)
	}
	if !strings.Contains(exported(t, ExportFunc(b)), `"protected_from_deletion":true`) {
		t.Error("the protection is not exported")
	}
	if v.Limits()["max-queues"] != 9 {
		t.Errorf("limits: %v", v.Limits())
	}
	old, _ := b.VHost("old")
	if old.Metadata().Description != "below" || !old.Tracing() || old.Metadata().DefaultQueueType != "" {
		t.Errorf("old: %+v", old.Metadata())
	}
	for name, quorum := range map[string]bool{"q": true, "c": false} {
		q, err := v.Queue(name, nil)
		if err != nil || (q.Config().Type == queue.Quorum) != quorum || (q.Effective().User != nil) != quorum {
			t.Errorf("%s: %v, %+v", name, err, q)
		}
	}
	if p := b.Users().Permissions(); len(p) != 1 || p[0].Configure != "c" {
		t.Errorf("permissions: %v", p)
	}
	legacy := parse(t, `{"rabbit_version": "3.5.7",
		"users": [{"name": "md5", "password_hash": "AQIDBOL9FVFJOq0940V4nXV4ZRE=", "tags": "a, b"}]}`)
	if _, err := ImportFunc(b, legacy, "", true); err != nil {
		t.Fatal(err)
	}
	if u, _ := b.Users().User("md5"); u.Hashing != auth.MD5 || !slices.Equal(u.Tags, []string{"a", "b"}) {
		t.Errorf("a user of before 3.6: %+v", u)
	}
}

// A RabbitMQ with password_hashing_module set to SHA-512 assumes that algorithm for users that name none.
func TestImportInfersHashing(t *testing.T) {
	const hash = "AQIDBFEKgg91QUjXOoEuIijrYjDJqmh1G3gQJEpEZS2FiDEOS23JGoN2eht5cR6qAC4KAE7kqph8wGA/9reOn6y+bcw="
	b := New(Options{})
	doc := parse(t, `{"users": [{"name": "u", "tags": "", "password_hash": "`+hash+`"}]}`)
	if _, err := ImportFunc(b, doc, "", true); err != nil {
		t.Fatal(err)
	}
	if u, _ := b.Users().User("u"); u.Hashing != auth.SHA512 {
		t.Errorf("the algorithm is %v", u.Hashing)
	}
}

// firstFault returns the first fault that a review of doc finds.
func firstFault(t *testing.T, b *Broker, doc *definitions.Document) error {
	t.Helper()
	refused, err := RefusedFunc(b, doc)
	if err != nil {
		t.Fatal(err)
	}
	return slices.Concat(refused, []error{nil})[0]
}

// TestStrictImport checks that a failed strict import names the wrong entry, and changes nothing.
func TestStrictImport(t *testing.T) {
	const good = `"users": [{"name": "new", "password": "p", "tags": "a, b"}],
		"vhosts": [{"name": "new"}, {"name": "v", "description": "changed"}],
		"permissions": [{"user": "new", "vhost": "new", "configure": "", "write": "", "read": ""}],
		"global_parameters": [{"name": "g", "value": 1}]`
	const queue = `{"name": "new", "vhost": "v", "durable": true, "auto_delete": false,
		"arguments": {"x-expires": 1000}}`
	store := &disk{dir: t.TempDir()}
	b := restarted(t, store)
	v, err := b.AddVHost("v")
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Users().PutUser(auth.User{Name: "u"}); err != nil {
		t.Fatal(err)
	}
	before, ids := exported(t, ExportFunc(b)), v.maxID
	for _, tt := range []struct{ section, want string }{
		{`"queues": [` + queue + `, {"name": "q", "vhost": "nowhere", "durable": true}]`,
			"queue 'q' in vhost 'nowhere': vhost 'nowhere' does not exist"},
		{`"queues": [` + queue + `, {"name": "q", "durable": true}]`,
			"queue 'q' in vhost '': it does not say in which vhost it is"},
		{`"queues": [` + queue + `, {"name": "q", "vhost": "v", "arguments": {"x-expires": "soon"}}]`,
			"queue 'q' in vhost 'v': PRECONDITION_FAILED - invalid arg 'x-expires' for queue 'q' in vhost 'v': " +
				"\"expected integer, got longstr\""},
		{`"queues": [{"name": "q", "vhost": "v", "arguments": {"x": null}}]`,
			"queue 'q' in vhost 'v': argument 'x': null is not allowed"},
		{`"exchanges": [{"name": "x", "vhost": "v", "type": "odd"}]`,
			"exchange 'x' in vhost 'v': PRECONDITION_FAILED - unknown exchange type 'odd'"},
		{`"queues": [` + queue + `],
			"bindings": [{"source": "amq.topic", "vhost": "v", "destination": "gone", "destination_type": "queue"}]`,
			"binding from exchange 'amq.topic' to queue 'gone' in vhost 'v': NOT_FOUND - no queue 'gone' in vhost 'v'"},
		{`"bindings": [{"source": "amq.topic", "vhost": "v", "destination": "new", "destination_type": "topic"}]`,
			"binding from exchange 'amq.topic' to topic 'new' in vhost 'v': " +
				"its destination_type is 'topic', not queue or exchange"},
		{`"permissions": [{"user": "nobody", "vhost": "v", "configure": "", "write": "", "read": ""}]`,
			"permission of user 'nobody' in vhost 'v': user 'nobody' does not exist"},
		{`"permissions": [{"user": "u", "vhost": "v", "configure": "(", "write": "", "read": ""}]`,
			"permission of user 'u' in vhost 'v': invalid regular expression '(': {\"missing )\",1}"},
		{`"topic_permissions": [{"user": "u", "vhost": "w", "exchange": "x", "write": "", "read": ""}]`,
			"topic permission of user 'u' for exchange 'x' in vhost 'w': vhost 'w' does not exist"},
		{`"users": [{"name": "a"}]`, "user 'a': it has no tags, not even an empty list"},
		{`"users": [{"name": "a", "tags": [], "password": "p", "password_hash": "h"}]`,
			"user 'a': it has both a password and a password_hash"},
		{`"users": [{"name": "a", "tags": [], "password_hash": "h"}]`,
			"user 'a': the password hash of user 'a' is not base64: illegal base64 data at input byte 0"},
		{`"users": [{"name": "a", "tags": [], "limits": {"max-channels": "b"}}]`,
			"user 'a': max-channels should be a number, actually was <<\"b\">>"},
		{`"parameters": [{"vhost": "v", "component": "vhost-limits", "name": "limits", "value": {"max-queues": "b"}}]`,
			"parameter 'limits' of component 'vhost-limits' in vhost 'v': Validation failed\n\n" +
				"max-queues should be a number, actually was <<\"b\">>\n"},
		{`"policies": [{"vhost": "v", "name": "p", "pattern": "a", "definition": {"max-length": 1}, "priority": 1.5}]`,
			"policy 'p' in vhost 'v': its priority is 1.5, which is not an integer"},
	} {
		section, _, _ := strings.Cut(tt.section, ":")
		doc := parse(t, "{"+strings.Replace(good, section+":", `"other":`, 1)+", "+tt.section+"}")
		if err := firstFault(t, b, doc); err == nil || err.Error() != tt.want {
			t.Errorf("%s, if it is tried:\n%v\nwant\n%s", tt.section, err, tt.want)
		}
		_, err := ImportFunc(b, doc, "u", true)
		var wrong *definitions.Error
		if !errors.As(err, &wrong) || err.Error() != tt.want {
			t.Errorf("%s:\n%v\nwant\n%s", tt.section, err, tt.want)
		}
		if now := exported(t, ExportFunc(b)); now != before {
			t.Fatalf("%s is refused and changes\n%s\ninto\n%s", tt.section, before, now)
		}
	}
	right := parse(t, "{"+good+`, "queues": [`+queue+"]}")
	if err := firstFault(t, b, right); err != nil {
		t.Fatal(err)
	}
	if now := exported(t, ExportFunc(b)); now != before {
		t.Fatalf("trying an import changes\n%s\ninto\n%s", before, now)
	}
	if _, err := ImportFunc(b, right, "u", true); err != nil {
		t.Fatal(err)
	}
	if v.maxID != ids+1 {
		t.Errorf("refused imports have used up queues' numbers: %d, then %d", ids, v.maxID)
	}
	if v.Metadata().Description != "changed" {
		t.Error("a vhost's metadata is not imported")
	}
	all := auth.Permission{Configure: ".*", Write: ".*", Read: ".*"}
	p := b.Users().Permissions()
	if !slices.Contains(p, auth.PermissionEntry{User: "u", Vhost: "new", Permission: all}) {
		t.Errorf("who imports a vhost has no permissions there: %v", p)
	}
}

// TestImportLeavesOut checks that invalid entries are skipped, and that the result, on each node of a cluster, is the
// same as without them in the document.
func TestImportLeavesOut(t *testing.T) {
	// Lines that begin with - are the invalid ones.
	const text = `{"users": [
		{"name": "a", "password_hash": "AQIDBOL9FVFJOq0940V4nXV4ZRE=",
			"hashing_algorithm": "rabbit_password_hashing_md5", "tags": []},
	-	{"name": "b", "password_hash": "h", "tags": []},
	-	{"name": "c", "tags": 5},
		{"name": "d", "tags": "monitoring"}], "vhosts": [
	-	{"name": ""},
		{"name": "v"}], "permissions": [
	-	{"user": "a", "vhost": "v", "configure": "(", "write": "", "read": ""},
	-	{"user": "b", "vhost": "v", "configure": "", "write": "", "read": ""},
		{"user": "d", "vhost": "v", "configure": "", "write": "", "read": ""}], "topic_permissions": [
	-	{"user": "d", "vhost": "v", "exchange": "amq.topic", "write": "(", "read": ""},
		{"user": "d", "vhost": "v", "exchange": "amq.topic", "write": "a", "read": ""}], "policies": [
	-	{"vhost": "v", "name": "odd", "pattern": "(", "definition": {"max-length": 1}, "priority": 0},
		{"vhost": "v", "name": "p", "pattern": "a", "definition": {"max-length": 1}, "priority": 0}], "exchanges": [
	-	{"name": "odd", "vhost": "v", "type": "odd", "durable": true},
		{"name": "x", "vhost": "v", "type": "topic", "durable": true}], "queues": [
	-	{"name": "events", "vhost": "v", "durable": true, "arguments": {"x-queue-type": "mqtt"}},
	-	{"nam": "nameless", "vhost": "v", "durable": true},
		{"name": "q", "vhost": "v", "durable": true},
	-	{"name": "lost", "vhost": "w", "durable": true},
		{"name": "r", "vhost": "v", "durable": true}], "bindings": [
		{"source": "x", "vhost": "v", "destination": "q", "destination_type": "queue", "routing_key": "1"},
	-	{"source": "x", "vhost": "v", "destination": "events", "destination_type": "queue", "routing_key": "2"},
	-	{"source": "odd", "vhost": "v", "destination": "q", "destination_type": "queue", "routing_key": "3"},
		{"source": "x", "vhost": "v", "destination": "r", "destination_type": "queue", "routing_key": "4"},
	-	{"source": "x", "vhost": "v", "destination": "r", "destination_type": "topic", "routing_key": "5"},
		{"source": "x", "vhost": "v", "destination": "r", "destination_type": "queue", "routing_key": "6"}]}`
	faulty := strings.ReplaceAll(text, "\n\t-", "\n\t")
	lines := strings.Split(text, "\n")
	removed := func(l string) bool { return strings.HasPrefix(l, "\t-") }
	right := strings.Join(slices.DeleteFunc(slices.Clone(lines), removed), "\n")
	wrong := len(lines) - strings.Count(right, "\n") - 1

	clean := restarted(t, &disk{dir: t.TempDir()})
	if _, err := ImportFunc(clean, parse(t, right), "", true); err != nil {
		t.Fatal(err)
	}
	want := exported(t, ExportFunc(clean))
	take := func(b *Broker) {
		t.Helper()
		skipped, err := ImportFunc(b, parse(t, faulty), "", false)
		if err != nil || len(skipped) != wrong {
			t.Errorf("%d entries are left out, want %d: %v\n%v", len(skipped), wrong, err, errors.Join(skipped...))
		}
	}
	dir := t.TempDir()
	store := &disk{dir: dir}
	b := restarted(t, store)
	take(b)
	differ(t, "imported", exported(t, ExportFunc(b)), want)
	store.Close()
	differ(t, "after a restart", exported(t, ExportFunc(restarted(t, &disk{dir: dir}))), want)

	w := newWorld(t)
	take(w.nodes[0].b)
	w.end()
	for _, m := range w.nodes {
		differ(t, fmt.Sprint("on node ", m.id), exported(t, ExportFunc(m.b)), want)
	}
}

// TestImportLeavesOutTheLarge checks that a definition that is too large is skipped like other invalid ones.
func TestImportLeavesOutTheLarge(t *testing.T) {
	long.SkipIfShort(t)
	const text = `{"users": [{"name": "u", "tags": []}, {"name": "large", "tags": ["?"]}],
		"vhosts": [{"name": "v"}, {"name": "?"}, {"name": "w", "description": "?"}],
		"permissions": [{"user": "u", "vhost": "v", "configure": "", "write": "", "read": ""},
			{"user": "u", "vhost": "w", "configure": "?", "write": "", "read": ""}],
		"topic_permissions": [{"user": "u", "vhost": "v", "exchange": "x", "write": "?", "read": ""}],
		"global_parameters": [{"name": "g", "value": 1}, {"name": "large", "value": "?"}],
		"parameters": [{"vhost": "v", "component": "federation-upstream", "name": "large",
			"value": {"uri": "amqp://", "exchange": "?"}}],
		"policies": [{"vhost": "v", "name": "p", "pattern": "", "definition": {"max-length": 1}},
			{"vhost": "v", "name": "large", "pattern": "", "definition": {"dead-letter-exchange": "?"}}],
		"exchanges": [{"name": "x", "vhost": "v", "type": "topic"},
			{"name": "large", "vhost": "v", "type": "topic", "arguments": {"a": "?"}}],
		"queues": [{"name": "q", "vhost": "v"}, {"name": "large", "vhost": "v", "arguments": {"a": "?"}}],
		"bindings": [{"source": "x", "vhost": "v", "destination": "q", "destination_type": "queue", "routing_key": "k"},
			{"source": "x", "vhost": "v", "destination": "q", "destination_type": "queue", "routing_key": "?"},
			{"source": "x", "vhost": "v", "destination": "q", "destination_type": "queue", "routing_key": "l",
				"arguments": {"a": "?"}}]}`
	doc := strings.ReplaceAll(text, "?", strings.Repeat("a", maxDefinition))
	take := func(b *Broker) {
		t.Helper()
		skipped, err := ImportFunc(b, parse(t, doc), "", false)
		if err != nil || len(skipped) != strings.Count(text, "?") {
			t.Errorf("%d entries are left out, not %d, %v", len(skipped), strings.Count(text, "?"), err)
		}
		for _, err := range skipped {
			if text := err.Error(); !strings.Contains(text, "is too large; the limit is 262144") {
				t.Errorf("%.200s", text)
			}
		}
		if now := exported(t, ExportFunc(b)); len(now) > 10_000 || !strings.Contains(now, `"routing_key":"k"`) {
			t.Errorf("exported: %.10000s", now)
		}
	}
	take(restarted(t, &disk{dir: t.TempDir()}))
	w := newWorld(t)
	take(w.nodes[0].b)
	w.end()
}

// TestImportedQueues checks that queues of a file get the vhost's default type, as in RabbitMQ. Unlike there, they
// are all imported even if the same file sets a lower limit.
func TestImportedQueues(t *testing.T) {
	const text = `{"vhosts": [{"name": "v", "metadata": {"default_queue_type": "quorum"}},
		{"name": "odd", "metadata": {"default_queue_type": "odd"}}],
		"parameters": [{"vhost": "v", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 1}}],
		"queues": [{"name": "lasting", "vhost": "v"},
			{"name": "own type", "vhost": "v", "arguments": {"x-queue-type": "classic"}},
			{"name": "old type", "vhost": "v", "type": "classic"},
			{"name": "transient", "vhost": "v", "durable": false},
			{"name": "classic only", "vhost": "v", "arguments": {"x-max-priority": 5}},
			{"name": "amq.gen-gone", "vhost": "v", "durable": false},
			{"name": "amq.gen-too", "vhost": "v", "auto_delete": true}, {"name": "amq.gen-kept", "vhost": "v"},
			{"name": "q", "vhost": "odd"}],
		"bindings": [{"source": "amq.topic", "vhost": "v", "destination": "amq.gen-gone",
			"destination_type": "queue", "routing_key": ""}]}`
	want := []string{
		`amq.gen-kept {"x-queue-type":"quorum"}`, `classic only {"x-max-priority":5}`,
		`lasting {"x-queue-type":"quorum"}`, `old type {}`, `own type {"x-queue-type":"classic"}`,
		`transient {"x-queue-type":"classic"}`, `q {}`,
	}
	slices.Sort(want)
	take := func(b *Broker, text string) {
		t.Helper()
		skipped, err := ImportFunc(b, parse(t, text), "", false)
		const odd = "default queue type of vhost 'odd': there is no queue type 'odd'"
		if err != nil || len(skipped) > 1 || len(skipped) == 1 && skipped[0].Error() != odd {
			t.Errorf("left out: %v, %v", skipped, err)
		}
		var got []string
		for _, q := range ExportFunc(b).Queues {
			args, _ := json.Marshal(q.Arguments)
			got = append(got, q.Name+" "+string(args))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("there are %q\nwant %q", got, want)
		}
	}
	b := restarted(t, &disk{dir: t.TempDir()})
	take(b, text)
	take(restarted(t, &disk{dir: t.TempDir()}), exportedText(t, b))
	w := newWorld(t)
	take(w.nodes[0].b, text)
	w.end()
	if _, err := ImportFunc(b, parse(t, `{"queues": [{"name": "one more", "vhost": "v"}]}`), "", true); err == nil {
		t.Error("the limit does not hold for what comes later")
	}
}

// TestImportWithOldDefaultType checks a vhost with a default type that an older version accepted and that does not
// exist: a file that does not mention the type is imported.
func TestImportWithOldDefaultType(t *testing.T) {
	b := restarted(t, &disk{dir: t.TempDir()})
	if _, err := b.PutVHost("v", &definitions.Metadata{DefaultQueueType: "mqtt"}, ""); err != nil {
		t.Fatal(err)
	}
	for doc, want := range map[string]string{
		`{"vhosts": [{"name": "v"}], "queues": [{"name": "q", "vhost": "v"}]}`: "",
		`{"vhosts": [{"name": "v", "default_queue_type": "odd"}]}`:             "there is no queue type 'odd'",
	} {
		_, err := ImportFunc(b, parse(t, doc), "", true)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", doc, err)
		}
	}
}

func exportedText(t *testing.T, b *Broker) string {
	t.Helper()
	text, err := json.Marshal(ExportFunc(b))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
