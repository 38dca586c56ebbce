package mgmt_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/conformance"
	"github.com/warrenmq/warren/internal/test/long"
)

// The files in testdata/definitions/kinds are typical imports, one kind in each. kinds.txt lists the result below a
// file's name:
//
//	both queues {…}          an entry that Warren and RabbitMQ export afterwards
//	warren queues {…}        one that only Warren exports
//	rabbitmq queues {…}      one that only RabbitMQ exports
//	warren says …            Warren's reason for skipping an entry, or for refusing the file
//	rabbitmq refuses         RabbitMQ refuses the file; entries that it has imported by then are not compared
const (
	kindsDir  = "../../testdata/definitions/kinds"
	kindsFile = kindsDir + ".txt"
)

const refused = "refuses" // marks files that RabbitMQ refuses

// An importer is a broker that imports one file after the other.
type importer struct {
	t     *testing.T
	url   string
	begun []string // entries before the first import
}

func newImporter(t *testing.T, url string) *importer {
	b := &importer{t: t, url: url}
	b.begun = b.exported()
	return b
}

func (b *importer) do(method, path, body string) answer {
	return send(b.t, b.url, "guest", method, path, body, nil)
}

// exported returns the exported entries, each as its section and JSON.
func (b *importer) exported() (all []string) {
	var doc map[string]any
	if err := json.Unmarshal([]byte(b.do("GET", "/api/definitions", "").body), &doc); err != nil {
		b.t.Fatal(err)
	}
	for section, list := range doc {
		entries, _ := list.([]any) // others are version numbers
		for _, e := range entries {
			text, _ := json.Marshal(e)
			all = append(all, section+" "+string(text))
		}
	}
	slices.Sort(all)
	return all
}

// take imports a file into a broker without the entries of earlier files, and returns the response and the new entries.
func (b *importer) take(file string) (a answer, added []string) {
	b.t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		b.t.Fatal(err)
	}
	a = b.do("POST", "/api/definitions?report=true", string(text))
	for _, e := range b.exported() {
		if !slices.Contains(b.begun, e) {
			added = append(added, e)
		}
	}
	for _, e := range added {
		section, text, _ := strings.Cut(e, " ")
		var named struct{ Name string }
		if err := json.Unmarshal([]byte(text), &named); err != nil {
			b.t.Fatal(err)
		}
		switch section {
		case "vhosts", "users", "global_parameters":
			d := b.do("DELETE", "/api/"+strings.ReplaceAll(section, "_", "-")+"/"+named.Name, "")
			if d.status != http.StatusNoContent {
				b.t.Fatalf("%s: deleting %s: %d %s", file, e, d.status, d.body)
			}
		}
	}
	return a, added
}

// kindFiles returns the files, by the names used in kinds.txt.
func kindFiles(t *testing.T) (names []string) {
	t.Helper()
	files, err := filepath.Glob(kindsDir + "/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no files: %v", err)
	}
	for _, f := range files {
		names = append(names, strings.TrimSuffix(filepath.Base(f), ".json"))
	}
	return names
}

func readKinds(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(kindsFile)
	if err != nil {
		t.Fatal(err)
	}
	kinds := make(map[string][]string)
	var name string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if said, ok := strings.CutPrefix(line, "    "); ok {
			kinds[name] = append(kinds[name], said)
		} else {
			name = line
		}
	}
	return kinds
}

// said returns the lines of kinds.txt about one of the brokers, without the broker's name.
func said(lines []string, who string) (out []string) {
	for _, l := range lines {
		about, what, _ := strings.Cut(l, " ")
		if about == who || about == "both" {
			out = append(out, what)
		}
	}
	slices.Sort(out)
	return out
}

// importKinds returns the result of each file in a Warren.
func importKinds(t *testing.T) map[string][]string {
	w := newImporter(t, start(t, nil).url)
	out := make(map[string][]string)
	for _, name := range kindFiles(t) {
		a, added := w.take(filepath.Join(kindsDir, name+".json"))
		var report struct {
			Reason  string
			Reasons []string
		}
		if err := json.Unmarshal([]byte(a.body), &report); err != nil {
			t.Fatalf("%s: %d %s", name, a.status, a.body)
		}
		if a.status != http.StatusOK {
			report.Reasons = []string{report.Reason}
		}
		for _, why := range report.Reasons {
			added = append(added, "says "+strings.ReplaceAll(why, "\n", " "))
		}
		slices.Sort(added)
		out[name] = added
	}
	return out
}

// TestKindsOfDefinitions checks that Warren and RabbitMQ import the same from a definitions file, except for the
// differences in kinds.txt.
func TestKindsOfDefinitions(t *testing.T) { bubble.Run(t, testKindsOfDefinitions) }

func testKindsOfDefinitions(t *testing.T) {
	want := readKinds(t)
	for name, got := range importKinds(t) {
		if want := said(want[name], "warren"); !slices.Equal(got, want) {
			t.Errorf("%s: there is\n%s\nwant\n%s", name, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

// TestRabbitMQKindsOfDefinitions checks RabbitMQ's results in kinds.txt.
func TestRabbitMQKindsOfDefinitions(t *testing.T) {
	long.SkipIfShort(t)
	if !*rewrite {
		conformance.SkipIfVerified(t, kindsFile+".sum", kindsFile, kindsDir+"/*", "kinds_test.go")
	}
	t.Parallel() // it waits most of the time
	b := conformance.StartRabbitMQ(t)
	r := newImporter(t, "http://"+b.Management)
	all := make(map[string][]string)
	for _, name := range kindFiles(t) {
		a, added := r.take(filepath.Join(kindsDir, name+".json"))
		if a.status != http.StatusNoContent {
			added = []string{refused}
		}
		all[name] = added
	}
	if *rewrite {
		writeKinds(t, importKinds(t), all)
		return
	}
	want := readKinds(t)
	for name, got := range all {
		want := said(want[name], "rabbitmq")
		if slices.Contains(want, refused) {
			want = []string{refused}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: there is\n%s\nwant\n%s", name, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

func writeKinds(t *testing.T, warren, rabbitmq map[string][]string) {
	t.Helper()
	var out strings.Builder
	for _, name := range kindFiles(t) {
		out.WriteString(name + "\n")
		line := func(who, what string) { out.WriteString("    " + who + " " + what + "\n") }
		for _, l := range warren[name] {
			if slices.Contains(rabbitmq[name], l) {
				line("both", l)
			} else {
				line("warren", l)
			}
		}
		for _, l := range rabbitmq[name] {
			if !slices.Contains(warren[name], l) {
				line("rabbitmq", l)
			}
		}
	}
	if err := os.WriteFile(kindsFile, []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}
