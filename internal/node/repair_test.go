package node

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

var allDamage = flag.Bool("all-damage", false, "do each kind of damage to each kind of file, instead of one kind")

// A testMember is a node of a cluster whose data folder a test damages.
type testMember struct {
	t    *testing.T
	cfg  *config.Config
	logs *logging.Log // of the last start
	node *Node        // nil while it is stopped
}

// newMembers starts a cluster. Each node has a message in an unmirrored queue that is named after the node.
func newMembers(t *testing.T, count int) []*testMember {
	if testing.Short() {
		t.Skip("restarts the nodes of a cluster")
	}
	var seeds []string
	for range count {
		seeds = append(seeds, freeport.Addr())
	}
	var all []*testMember
	for i := range count {
		cfg := local(t.TempDir())
		cfg.NodeName = fmt.Sprintf("%d@test", i)
		cfg.Cluster = config.Cluster{
			Secret: "a secret of the tests alone", Listen: seeds[i], TLS: config.ClusterSecretTLS,
			Role: config.DiskNode, Seeds: seeds, Size: count, RetryInterval: 20,
		}
		must(t, folder.Membership{Role: config.DiskNode}.Write(machine.OS.Disk, cfg.DataDir))
		all = append(all, &testMember{t: t, cfg: cfg})
	}
	t.Cleanup(func() { stopMembers(all...) })
	startMembers(all...)()
	for _, m := range all {
		wait.Until(t, "a vote", m.node.member.Load().Group.Votes)
		ch := m.declare(m.cfg.NodeName)
		must(t, ch.Confirm(false))
		d, err := ch.PublishWithDeferredConfirm("", m.cfg.NodeName, false, false,
			client.Publishing{DeliveryMode: client.Persistent})
		must(t, err)
		if !d.Wait() {
			t.Fatal("a message was refused")
		}
	}
	return all
}

// startMembers begins to start nodes, and returns a function that waits until they serve.
func startMembers(list ...*testMember) (wait func()) {
	var all sync.WaitGroup
	t, errs := list[0].t, make([]error, len(list))
	for i, m := range list {
		m.logs = logging.New()
		all.Go(func() { m.node, errs[i] = Start(t.Context(), bubble.Machine(t), m.cfg, m.logs) })
	}
	t.Cleanup(all.Wait)
	return func() {
		t.Helper()
		all.Wait()
		must(t, errs...)
	}
}

func stopMembers(list ...*testMember) {
	var all sync.WaitGroup
	for _, m := range list {
		if m.node != nil {
			all.Go(m.node.Close)
		}
		m.node = nil
	}
	all.Wait()
}

func (m *testMember) path(name string) string { return filepath.Join(m.cfg.DataDir, name) }

func (m *testMember) said(text string) bool {
	return strings.Contains(strings.Join(m.logs.Tail(1000), "\n"), text)
}

func (m *testMember) declare(queue string) *client.Channel {
	m.t.Helper()
	ch := dial(m.t, m.node)
	_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
	must(m.t, err)
	return ch
}

// check fails unless the node knows a queue, still has its own message, and has logged all texts since its start.
func (m *testMember) check(queue string, texts ...string) {
	m.t.Helper()
	for _, text := range texts {
		if !m.said(text) {
			m.t.Errorf("%s: the log lacks %q:\n%s", queue, text, strings.Join(m.logs.Tail(1000), "\n"))
		}
	}
	v, _ := m.node.broker.VHost("/")
	if _, ok := v.Table().Queue(queue); !ok {
		m.t.Fatalf("the queue %s is lost", queue)
	}
	ch := dial(m.t, m.node)
	defer ch.Close()
	d, ok, err := ch.Get(m.cfg.NodeName, false)
	if err != nil || !ok {
		m.t.Fatalf("%s: the node's own message is lost: %v", queue, err)
	}
	must(m.t, d.Nack(false, true))
}

// An image is the files of a folder, by their paths in it.
type image map[string][]byte

// image reads the node's data folder. Of a running node that is idle, the image is what a kill would leave. The log of
// an idle node shrinks, and an image from that moment could have neither the old nor the new file of a message. And
// the files of the definitions would contradict each other if an entry were written between their reads. So image reads
// the folder again until both logs have stayed the same.
func (m *testMember) image() image {
	for {
		before := m.messageFiles()
		if files := m.readFiles(); slices.Equal(before, m.messageFiles()) && m.hasDefinitions(files) {
			return files
		}
	}
}

// hasDefinitions reports whether the files of the definitions still have their content in the image. They are mapped
// into memory, so their times do not show a change.
func (m *testMember) hasDefinitions(files image) bool {
	for name, data := range files {
		if strings.HasPrefix(name, consensus.Folder+"/") {
			if now, _ := os.ReadFile(m.path(name)); !bytes.Equal(now, data) {
				return false
			}
		}
	}
	return true
}

// messageFiles returns the name and the time of the last change of each file of the message log.
func (m *testMember) messageFiles() (list []string) {
	names, _ := filepath.Glob(m.path("messages/*"))
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			list = append(list, fmt.Sprint(name, info.ModTime()))
		}
	}
	return list
}

func (m *testMember) readFiles() image {
	files := image{}
	must(m.t, fs.WalkDir(os.DirFS(m.cfg.DataDir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && !strings.EqualFold(d.Name(), "reserve") {
			files[name], err = os.ReadFile(m.path(name))
		}
		if errors.Is(err, fs.ErrNotExist) {
			delete(files, name)
			return nil
		}
		return err
	}))
	return files
}

// restore replaces a folder inside the data folder, or the data folder itself, with its part of an image. Like
// a snapshot of a disk, it keeps the inodes of the folders.
func (m *testMember) restore(files image, folder string) {
	must(m.t, filepath.WalkDir(m.path(folder), func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			err = os.Remove(name)
		}
		return err
	}))
	for name, data := range files {
		if folder == "" || strings.HasPrefix(name, folder+"/") {
			used := trimZeros(data)
			must(m.t, os.MkdirAll(filepath.Dir(m.path(name)), 0o700), os.WriteFile(m.path(name), used, 0o600),
				os.Truncate(m.path(name), int64(len(data))))
		}
	}
}

// newest returns the last file of an image that matches a pattern.
func (files image) newest(pattern string) (last string) {
	for name := range files {
		if ok, _ := filepath.Match(pattern, name); ok {
			last = max(last, name)
		}
	}
	return last
}

// damages return the contents of a damaged file, nil for a lost file. used is the size without zeros at the end.
var damages = []struct {
	name string
	do   func(data, older []byte, used int) []byte
}{
	{"flipped", func(data, _ []byte, used int) []byte { data[used/2] ^= 1; return data }},
	{"zeroed", func(data, _ []byte, used int) []byte { clear(data[used/4 : used*3/4]); return data }},
	{"lost", func([]byte, []byte, int) []byte { return nil }},
	{"shortened", func(data, _ []byte, used int) []byte { return data[:used/2] }},
	{"older", func(_, older []byte, _ int) []byte { return older }},
}

// A killed node repairs each kind of damage to each kind of file outside its message log.
func TestRepairOfFiles(t *testing.T) { bubble.Run(t, testRepairOfFiles) }

func testRepairOfFiles(t *testing.T) {
	const log, file = "definitions repaired", "file repaired"
	kinds := []struct {
		pattern string
		says    string   // "": the file has nothing that matters
		silent  []string // damages that lose nothing, or leave nothing to notice
	}{
		{"definitions/*.mem", log, nil},
		{"definitions/*.sst", log, nil},
		{cluster.IdentityFile, file, nil},
		{"definitions/MANIFEST", log, nil},
		{"messages/" + cluster.IdentityFile, file, []string{"lost"}},
		{"definitions/WITNESS", log, []string{"older"}},
		{folder.MembershipFile, file, []string{"older"}},
		{"definitions/KEYREGISTRY", "", nil},
		{"definitions/*.vlog", "", nil},
		{"definitions/DISCARD", "", nil},
	}
	all := newMembers(t, 3)
	for i, kind := range kinds {
		for j, damage := range damages {
			if !*allDamage && (j != i%len(damages) || kind.says == "") {
				continue
			}
			name := fmt.Sprint(kind.pattern, " ", damage.name)
			victim, other := all[(i+j/2)%3], all[(i+j/2+1)%3]
			older := victim.image()
			if damage.name == "older" || older.newest(kind.pattern) == "" {
				stopMembers(victim) // which makes a table, and changes each file
				startMembers(victim)()
			}
			other.declare(name)
			files := victim.image()
			stopMembers(victim)
			path := files.newest(kind.pattern)
			data := files[path]
			files[path] = damage.do(data, older[older.newest(kind.pattern)], len(trimZeros(data)))
			if files[path] == nil {
				delete(files, path)
			}
			victim.restore(files, "")
			startMembers(victim)()
			t.Logf("%s: log repaired %v, file repaired %v", name, victim.said(log), victim.said(file))
			if slices.Contains(kind.silent, damage.name) {
				victim.check(name)
			} else {
				victim.check(name, kind.says)
			}
		}
	}
}

// A node repairs the loss of whole folders and their return from the past, and comes back as a new incarnation.
func TestRepairOfFolders(t *testing.T) { bubble.Run(t, testRepairOfFolders) }

func testRepairOfFolders(t *testing.T) {
	all := newMembers(t, 3)
	for i, tt := range []struct {
		name    string
		stopped bool // the image is taken of the stopped node
		starts  int  // after the image
		damage  func(m *testMember, past image)
	}{
		{"no definitions", false, 0, func(m *testMember, _ image) {
			must(t, os.RemoveAll(m.path(consensus.Folder)))
		}},
		{"older definitions", false, 0, func(m *testMember, past image) { m.restore(past, consensus.Folder) }},
		{"only messages", false, 0, func(m *testMember, _ image) {
			files := m.image()
			m.restore(nil, "")
			m.restore(files, "messages")
		}},
		{"the same run", false, 0, func(m *testMember, past image) { m.restore(past, "") }},
		{"before the last start", true, 1, func(m *testMember, past image) { m.restore(past, "") }},
		{"an earlier run", false, 2, func(m *testMember, past image) { m.restore(past, "") }},
	} {
		victim, other := all[i%3], all[(i+1)%3]
		if tt.stopped {
			stopMembers(victim)
		}
		past := victim.image()
		for range tt.starts {
			stopMembers(victim)
			startMembers(victim)()
		}
		other.declare(tt.name)
		before := victim.node.member.Load().SelfMember()
		stopMembers(victim)
		tt.damage(victim, past)
		startMembers(victim)()
		victim.check(tt.name, "definitions damaged or outdated", "definitions repaired")
		if now := victim.node.member.Load().SelfMember(); now.Node != before.Node || now.Boot <= before.Boot {
			t.Errorf("%s: the node was %v, and is %v", tt.name, before, now)
		}
	}
}

// A change is on two nodes, and one of them loses it. That node and the third must not elect a leader.
func TestRepairWaitsForTheLastCopy(t *testing.T) {
	t.Parallel()
	for says, damage := range map[string]func(m *testMember, older, newer image){
		"is missing":   func(m *testMember, _, _ image) { m.restore(nil, consensus.Folder) },
		"an older one": func(m *testMember, older, _ image) { m.restore(older, "") },
		"copied or restored": func(m *testMember, _, newer image) {
			must(m.t, os.Rename(m.path(consensus.Folder), m.path("original"))) // so that its inode is not reused
			m.restore(newer, "")
		},
	} {
		bubble.Subtest(t, says, func(t *testing.T) {
			all := newMembers(t, 3)
			victim, keeper, behind := all[0], all[1], all[2]
			older := victim.image()
			keeper.declare("first")
			keeper.declare("second") // its entry tells all nodes that the victim has the first
			stopMembers(behind)
			newer := victim.image()
			keeper.declare("on two nodes")
			stopMembers(victim, keeper)
			damage(victim, older, newer)
			started := startMembers(victim, behind)
			wait.Until(t, "the end of the wait for the absent node", func() bool {
				return behind.said("continuing without the absent voters")
			})
			if victim.said("continuing without") || victim.said("definitions repaired") {
				t.Error("the node has not waited")
			}
			startMembers(keeper)()
			started()
			victim.check("on two nodes", says)
			keeper.check("on two nodes")
			behind.check("on two nodes")
		})
	}
}

// Nobody can tell that a disk has gone back in time while the only other node that knows is absent. When that node
// returns, it reports the loss, keeps its files, and continues with the others.
func TestUndetectedRollback(t *testing.T) { bubble.Run(t, testUndetectedRollback) }

func testUndetectedRollback(t *testing.T) {
	all := newMembers(t, 3)
	victim, keeper, behind := all[0], all[1], all[2]
	stopMembers(behind)
	past := victim.image()
	for range 2 { // the keeper sees terms that the others will not know of
		stopMembers(victim)
		startMembers(victim)()
	}
	keeper.declare("on two nodes")
	stopMembers(victim, keeper)
	victim.restore(past, "")
	startMembers(victim, behind)()
	victim.declare("afterwards")
	startMembers(keeper)()
	keeper.check("afterwards", "the cluster has lost an agreed change", consensus.ReplacedFolder, "repaired")
}

// damageRunning damages a table of the running node, and fails unless a verification finds that.
func (m *testMember) damageRunning() {
	stopMembers(m) // which makes a table
	startMembers(m)()
	must(m.t, m.node.VerifyDefinitions())
	table, err := os.OpenFile(m.path(m.image().newest("definitions/*.sst")), os.O_WRONLY, 0)
	must(m.t, err)
	_, err = table.WriteAt([]byte("damage"), 100)
	must(m.t, err, table.Close())
	if err := m.node.VerifyDefinitions(); !strings.Contains(fmt.Sprint(err), "damaged") {
		m.t.Fatalf("the verification gives %v", err)
	}
}

func TestVerifyDefinitionsOfSingleNode(t *testing.T) {
	bubble.Run(t, testVerifyDefinitionsOfSingleNode)
}

func testVerifyDefinitionsOfSingleNode(t *testing.T) {
	m := &testMember{t: t, cfg: local(t.TempDir())}
	defer stopMembers(m)
	startMembers(m)()
	m.damageRunning()
}

// A node that has lost the whole folder of its messages says so. A new node does not.
func TestMissingMessageFolder(t *testing.T) { bubble.Run(t, testMissingMessageFolder) }

func testMissingMessageFolder(t *testing.T) {
	const report = "messages of unknown queues may be lost"
	m := &testMember{t: t, cfg: local(t.TempDir())}
	defer stopMembers(m)
	startMembers(m)()
	if m.said(report) {
		t.Error("a new node reports a loss")
	}
	stopMembers(m)
	must(t, os.RemoveAll(m.path("messages")))
	startMembers(m)()
	if !m.said(report) {
		t.Errorf("the log lacks %q", report)
	}
}

// Damage that is found in a running node is repaired without an operator.
func TestRepairWhileRunning(t *testing.T) { bubble.Run(t, testRepairWhileRunning) }

func testRepairWhileRunning(t *testing.T) {
	victim := newMembers(t, 3)[1]
	victim.damageRunning()
	wait.Until(t, "the repair", func() bool { return victim.said("definitions repaired") && victim.node.API() != nil })
	victim.check("0@test")
	must(t, victim.node.VerifyDefinitions())
}

// refused starts a node, and fails unless the start fails with an error that has the given text.
func (m *testMember) refused(text string) {
	m.t.Helper()
	n, err := Start(m.t.Context(), bubble.Machine(m.t), m.cfg, logging.New())
	if err == nil {
		n.Close()
	}
	if !strings.Contains(fmt.Sprint(err), text) {
		m.t.Fatalf("the start gives %v, want %q", err, text)
	}
}

// Where a node cannot help itself, the advice in its error brings it back with all that it had.
func TestAdviceAfterDamage(t *testing.T) { bubble.Run(t, testAdviceAfterDamage) }

func testAdviceAfterDamage(t *testing.T) {
	all := newMembers(t, 2)
	m := all[1]
	id := regexp.MustCompile(`accepting cluster connections.* node=(\w+)`).FindStringSubmatch(
		strings.Join(m.logs.Tail(1000), "\n"))[1]
	backup := m.image()
	destroy := func(name string) {
		stopMembers(m)
		must(t, os.WriteFile(m.path(name), []byte("?"), 0o600), os.Remove(m.path("messages/"+name)))
	}

	destroy(cluster.IdentityFile)
	m.refused(`write {"node":"ID"} into it`)
	must(t, os.WriteFile(m.path(cluster.IdentityFile), fmt.Appendf(nil, `{"node":%q}`, id), 0o600))
	startMembers(m)()
	m.check("0@test")

	destroy(cluster.IdentityFile)
	m.refused("restore the file from a backup of any age")
	must(t, os.WriteFile(m.path(cluster.IdentityFile), backup[cluster.IdentityFile], 0o600))
	startMembers(m)()
	m.check("0@test")

	destroy(folder.MembershipFile)
	m.refused("remove the file")
	must(t, os.Remove(m.path(folder.MembershipFile)))
	startMembers(m)()
	m.check("0@test")
}

// The only node of a cluster does not start without its definitions. It takes them from a backup, even an old one.
func TestOnlyMemberWithoutDefinitions(t *testing.T) {
	bubble.Run(t, testOnlyMemberWithoutDefinitions)
}

func testOnlyMemberWithoutDefinitions(t *testing.T) {
	m := newMembers(t, 1)[0]
	backup := m.image()
	m.declare("after the backup")
	stopMembers(m)
	m.restore(nil, consensus.Folder)
	m.refused("restore " + m.path(consensus.Folder) + " from a backup")
	m.restore(backup, consensus.Folder)
	startMembers(m)()
	m.check("0@test", "the last agreed changes may be lost")
}

// Nodes that have all lost their definitions say so. A backup on one node repairs all. Without a backup, a new broker
// takes the messages.
func TestAllMembersWithoutDefinitions(t *testing.T) {
	bubble.Run(t, testAllMembersWithoutDefinitions)
}

func testAllMembersWithoutDefinitions(t *testing.T) {
	all := newMembers(t, 3)
	stopMembers(all...)
	backup := all[0].image()
	for _, m := range all {
		m.restore(nil, consensus.Folder)
	}
	rescuer := &testMember{t: t, cfg: local(t.TempDir())}
	messages := all[1].image()
	delete(messages, "messages/"+cluster.IdentityFile)
	must(t, os.Mkdir(rescuer.path("messages"), 0o700))
	rescuer.restore(messages, "messages")
	startMembers(rescuer)()
	defer stopMembers(rescuer)
	ch := rescuer.declare("1@test")
	wait.Until(t, "the message's return", func() bool {
		_, ok, err := ch.Get("1@test", true)
		must(t, err)
		return ok
	})

	started := startMembers(all[1:]...)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan struct{})
	go func() { // ends with ctx
		defer close(ended)
		Start(ctx, bubble.Machine(t), all[0].cfg, logging.New())
	}()
	wait.Until(t, "the advice", func() bool { return all[1].said("no node has the definitions") })
	stop()
	<-ended
	all[0].restore(backup, consensus.Folder)
	startMembers(all[0])()
	started()
	for _, m := range all {
		m.check("0@test")
	}
}

// trimZeros returns data without the zeros at its end. Preallocated files have many megabytes of them, which
// bytes.TrimRight would visit one by one.
func trimZeros(data []byte) []byte {
	var page [4096]byte
	for bytes.HasSuffix(data, page[:]) {
		data = data[:len(data)-len(page)]
	}
	return bytes.TrimRight(data, "\x00")
}
