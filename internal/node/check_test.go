package node

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// fillForCheck stores a message in each kind of queue. The message's body has the name of the queue or the exchange.
func fillForCheck(t *testing.T, n *Node) {
	t.Helper()
	c, err := bubble.DialAMQP(t, "amqp://guest:guest@"+n.Addrs()[0].String())
	noError(t, err)
	defer c.Close()
	ch, err := c.Channel()
	noError(t, err)
	noError(t, ch.Confirm(false))
	publish := func(exchange, key string, headers client.Table) {
		m := client.Publishing{DeliveryMode: 2, Headers: headers, Body: []byte("body of " + cmp.Or(exchange, key))}
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		noError(t, err)
		if !confirm.Wait() {
			t.Fatalf("%s is refused", m.Body)
		}
	}
	for name, args := range map[string]client.Table{
		"classic": nil, "quorum": {"x-queue-type": "quorum"}, "stream": {"x-queue-type": "stream"},
		"partitioned": {"x-partitions": int32(2)},
	} {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		noError(t, err)
		publish("", name, nil)
	}
	direct := client.Table{"x-delayed-type": "direct"}
	noError(t, ch.ExchangeDeclare("delayed", "x-delayed-message", true, false, false, false, direct))
	publish("delayed", "", client.Table{"x-delay": int32(3_600_000)})
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A folderImage has the files of a data folder, by relative path. Only the beginning of a large file is kept: the rest
// is preallocated space.
type folderImage map[string][]byte

func readFolder(t *testing.T, dir string) folderImage {
	t.Helper()
	files := folderImage{}
	noError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		defer f.Close()
		data := make([]byte, 128<<10)
		n, _ := f.ReadAt(data, 0)
		files[name] = data[:n]
		return nil
	}))
	return files
}

// check writes the image to a folder, and checks the folder. It fails the test if the check changes a file.
func (files folderImage) check(t *testing.T) *integrity.CheckReport {
	t.Helper()
	dir := t.TempDir()
	for name, data := range files {
		noError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		noError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	report, err := folder.Check(dir, func(int64, int64) {})
	noError(t, err)
	if !maps.EqualFunc(files, readFolder(t, dir), bytes.Equal) {
		t.Error("the check has changed the folder")
	}
	return report
}

// eachFile returns a damage that changes the files whose path, or whose folder, matches a pattern. nil deletes a file.
func eachFile(pattern string, change func([]byte) []byte) func(folderImage) {
	return func(files folderImage) {
		for name, data := range files {
			inFolder := filepath.Dir(name) == pattern
			if ok, _ := filepath.Match(pattern, name); ok || inFolder {
				files[name] = change(slices.Clone(data))
			}
			if files[name] == nil {
				delete(files, name)
			}
		}
	}
}

func flipAt(pattern string, at int) func(folderImage) {
	return eachFile(pattern, func(b []byte) []byte { b[at] ^= 0x40; return b })
}

func flipBody(queue string) func(folderImage) {
	return eachFile("messages/*.log", func(b []byte) []byte {
		return bytes.ReplaceAll(b, []byte("body of "+queue), []byte("Body of "+queue))
	})
}

func deleteFiles(pattern string) func(folderImage) {
	return eachFile(pattern, func([]byte) []byte { return nil })
}

func cutFiles(pattern string, size int) func(folderImage) {
	return eachFile(pattern, func(b []byte) []byte { return b[:size] })
}

type checkCase struct {
	name   string
	damage func(folderImage)
	want   string // a part of the findings
}

// runCheckCases checks the folder of a stopped node as it is, and then after each damage.
func runCheckCases(t *testing.T, dir string, cases []checkCase) {
	intact := readFolder(t, dir)
	if r := intact.check(t); len(r.Damaged)+len(r.Warnings) > 0 || r.Messages == 0 {
		t.Fatalf("the intact folder has the report %+v", r)
	}
	for _, tt := range cases {
		bubble.Case(t, tt.name, func(t *testing.T) {
			files := maps.Clone(intact)
			tt.damage(files)
			var got strings.Builder
			for _, f := range files.check(t).Damaged {
				fmt.Fprintf(&got, "%s: ", f.File)
				if f.VHost != "" {
					fmt.Fprintf(&got, "%s %q %q: %d ", f.VHost, f.Queue, f.Exchange, f.Messages)
				}
				fmt.Fprintln(&got, f.Problem)
			}
			if !strings.Contains(got.String(), tt.want) {
				t.Errorf("found\n%swant %q", &got, tt.want)
			}
		})
	}
}

func TestCheckFolder(t *testing.T) { bubble.Run(t, testCheckFolder) }

func testCheckFolder(t *testing.T) {
	cfg := settings(t)
	n := start(t, cfg)
	fillForCheck(t, n)
	if _, err := folder.Check(cfg.DataDir, nil); err == nil || !strings.Contains(err.Error(), "verify") {
		t.Errorf("the check of a running node ends with %v", err)
	}
	n.Close()
	runCheckCases(t, cfg.DataDir, []checkCase{
		{"classic", flipBody("classic"), `.log: / "classic" "": 1 unreadable messages`},
		{"quorum", flipBody("quorum"), `.log: / "quorum" "": 1 unreadable messages`},
		{"stream", flipBody("stream"), `.log: / "stream" "": 1 unreadable chunks`},
		{"partition", flipBody("partitioned"), `.log: / "partitioned" "": 1 unreadable messages`},
		{"system queue", flipBody("delayed"), `.log: / "" "delayed": 1 unreadable messages`},
		{"no segments", deleteFiles("messages/*.log"), `messages: / "classic" "": 1 missing messages`},
		{"short segments", cutFiles("messages/*.log", 8192), `messages: / "classic" "": 1 missing messages`},
		{"manifest", flipAt("messages/manifest-a", 20), "messages/manifest-a: the file is damaged"},
		{"no messages", deleteFiles("messages"), "messages: the message log is missing"},
		{"catalog", flipAt("messages/catalog", 12), "messages/catalog: the file is damaged"},
		{"short catalog", cutFiles("messages/catalog", 12), "messages/catalog: the file lacks the names of 5"},
		{"no catalog", deleteFiles("messages/catalog"), "messages/catalog: the file is missing"},
		{"no name", func(f folderImage) { flipBody("classic")(f); delete(f, "messages/catalog") }, "messages of log"},
		{"table", flipAt("definitions/*.sst", 100), "definitions: its table"},
		{"short table", cutFiles("definitions/*.sst", 100), "definitions: its table"},
		{"no table", deleteFiles("definitions/*.sst"), ".sst: it is missing"},
		{"list of tables", flipAt("definitions/MANIFEST", 20), "definitions: "},
		{"witness", flipAt("definitions/WITNESS", 10), "definitions: the file WITNESS cannot be read"},
		{"no witness", deleteFiles("definitions/WITNESS"), "definitions: the file WITNESS is missing"},
		{"no definitions", deleteFiles("definitions"), "definitions: the log of definitions is missing"},
		{"record of damage", func(f folderImage) { f[folder.DamageFile] = []byte("[{") },
			"damage.json: the file is damaged"},
		{"quarantined folder", func(files folderImage) {
			former := maps.Clone(files)
			flipBody("classic")(former)
			for name, data := range former {
				files["former-1/"+name] = data
			}
		}, "former-1/messages/0"},
	})

	noError(t, os.RemoveAll(filepath.Join(cfg.DataDir, "definitions")))
	start(t, cfg).Close()
	runCheckCases(t, cfg.DataDir, []checkCase{
		{"quarantined log", flipBody("classic"), `.log: / "classic" "": 1 unreadable quarantined messages`},
	})
}

func TestCheckFolderOfMember(t *testing.T) { bubble.Run(t, testCheckFolderOfMember) }

func testCheckFolderOfMember(t *testing.T) {
	nodes := two(t)
	fillForCheck(t, nodes[0])
	var stops sync.WaitGroup
	for _, n := range nodes {
		stops.Go(n.Close) // the last node would wait for a majority
	}
	stops.Wait()
	dir := nodes[1].Settings().DataDir
	runCheckCases(t, dir, []checkCase{
		{"replica", flipBody("quorum"), `.log: / "quorum" "": 1 unreadable messages`},
		{"replica of a stream", flipBody("stream"), `.log: / "stream" "": 1 unreadable chunks`},
		{"identity", flipAt("node.json", 40), "node.json: the file is damaged"},
		{"its backup", flipAt("messages/node.json", 40), "messages/node.json: the file is damaged"},
		{"no identity", deleteFiles("node.json"), "node.json: the file is missing"},
		{"nor its backup", func(f folderImage) { delete(f, "node.json"); delete(f, "messages/node.json") },
			"node.json: the definitions are those of a cluster"},
		{"membership", func(f folderImage) { f[folder.MembershipFile] = []byte("{") },
			"membership.json: the file is damaged"},
	})
	noError(t, cluster.UpdateCheckpoint(machine.OS.Disk, dir, func(c *cluster.Checkpoint) { c.Applied += 1000 }))
	if r := readFolder(t, dir).check(t); len(r.Damaged) != 1 || !strings.Contains(r.Damaged[0].Problem, "older") {
		t.Errorf("outdated definitions have the report %+v", r)
	}
}

func TestCheckFolderRefuses(t *testing.T) {
	dir := t.TempDir()
	for _, tt := range []struct{ file, want string }{
		{"notes.txt", "is not the data folder"},
		{folder.LockFile, ""}, // as after a reset
		{fmt.Sprint(versionMark, versions.Newest()+1), "later version"},
	} {
		noError(t, os.WriteFile(filepath.Join(dir, tt.file), nil, 0o600))
		r, err := folder.Check(dir, nil)
		refused := err != nil && strings.Contains(err.Error(), tt.want)
		if tt.want != "" && !refused || tt.want == "" && (err != nil || r.Damaged != nil) {
			t.Errorf("with %s the check ends with %+v and %v, want %q", tt.file, r, err, tt.want)
		}
	}
}
