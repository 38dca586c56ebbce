// Package examples_test starts the deployments of this folder unchanged: each on machines of its own, with the files at
// the paths named in their first lines, HAProxy and keepalived from Debian, and clients that know one address. Then it
// breaks parts of them. It contains only tests. `make test` runs a short form; `make deployments` runs everything and
// prints the table of docs/guides/deployments.md.
//
//	deployments_test.go  deployments and faults
//	machines_test.go     machines and their programs
//	clients_test.go      clients and their observations
//	mirror_test.go       the deployments: a cluster,
//	standby_test.go      main and standby,
//	sites_test.go        and several sites
package examples_test

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

var only = flag.String("fault", "",
	"do all faults whose deployment and name match this regular expression, not just a few")

// A deployment is a folder with its configuration.
type deployment struct {
	name   string
	folder string
	begin  func(*lab) // starts brokers and clients
	whole  func(*lab) error
	faults []fault
	long   bool // not in `make test`
}

// A fault is something that happens to a deployment, and is repaired.
type fault struct {
	name  string
	short bool // also in `make test`
	run   func(*lab)
}

var deployments = []deployment{standby, remote, disks, memory, sites}

func TestDeployments(t *testing.T) {
	if err := able(); err != nil {
		t.Skipf("needs root, and apt-get install haproxy keepalived iproute2 nftables: %v", err)
	}
	rows := make([]string, len(deployments))
	for i, d := range deployments {
		var faults []fault
		for _, f := range d.faults {
			if *only == "" && f.short && !d.long ||
				*only != "" && regexp.MustCompile(*only).MatchString(d.name+": "+f.name) {
				faults = append(faults, f)
			}
		}
		if len(faults) == 0 {
			continue
		}
		t.Run(d.name, func(t *testing.T) {
			if *only == "" {
				t.Parallel() // they wait most of the time
			}
			l := newLab(t, d.folder)
			d.begin(l)
			for _, f := range faults {
				l.until("all is well", func() error { return d.whole(l) })
				l.progress(l.clients...)
				l.say("%s", f.name)
				l.row = nil
				f.run(l)
				rows[i] += fmt.Sprintf("| %s | %s | %s |\n", d.name, f.name, strings.Join(l.row, " | "))
			}
			l.finish()
		})
	}
	if *only != "" {
		fmt.Print("\n| | | publishers wait | consumers wait | then all is everywhere after |\n|---|---|---|---|---|\n",
			strings.Join(rows, ""))
	}
}

// outage calls strike, and returns when these clients make progress again. It records how long publishers and consumers
// had to wait.
func (l *lab) outage(strike func(), clients ...*client) {
	l.t.Helper()
	for _, c := range l.clients {
		c.pulse.begin()
	}
	strike()
	l.progress(clients...)
	longest := map[bool]time.Duration{}
	for _, c := range clients {
		longest[c.publishes] = max(longest[c.publishes], c.pulse.end())
	}
	for _, publish := range []bool{true, false} {
		text := ""
		if d, ok := longest[publish]; ok {
			text = fmt.Sprintf("%.1f s", d.Seconds())
		}
		l.row = append(l.row, text)
	}
	l.say("publishers waited %s, consumers %s", l.row[0], l.row[1])
}

// catchUp returns when all consumers have received all messages confirmed so far, and returns the time that this took.
func (l *lab) catchUp() time.Duration {
	l.t.Helper()
	began, all := time.Now(), l.confirmed()
	for _, c := range l.clients {
		if !c.publishes {
			missing := maps.Clone(all)
			l.until("all that was confirmed has come", func() error { return c.lacks(missing) })
		}
	}
	took := time.Since(began)
	l.say("all has come everywhere after %.1f s", took.Seconds())
	return took
}

// finish ends the publishers, and returns when all confirmed messages have been delivered.
func (l *lab) finish() {
	l.t.Helper()
	for _, c := range l.clients {
		if c.publishes {
			c.leave()
		}
	}
	l.catchUp()
	l.say("%d messages were confirmed, and all have come", len(l.confirmed()))
}

// progress returns when each of these clients has got some more confirms or deliveries.
func (l *lab) progress(clients ...*client) {
	l.t.Helper()
	before := make([]int, len(clients))
	for i, c := range clients {
		before[i] = c.pulse.beats()
	}
	l.until("clients get on", func() error {
		for i, c := range clients {
			if n := c.pulse.beats() - before[i]; n < 100 { // more than a client may have received in advance
				return fmt.Errorf("%s: %d messages", c.Name, n)
			}
		}
		return nil
	})
}

// until calls f until it returns nil.
func (l *lab) until(what string, f func() error) {
	l.t.Helper()
	wait.UntilNil(l.t, what, func() error {
		err := f()
		if name := l.ended(); err != nil && name != "" {
			l.t.Fatalf("%s has ended by itself", name)
		}
		return err
	})
}

// say logs an action with its time.
func (l *lab) say(format string, args ...any) {
	l.t.Helper()
	l.t.Logf("%5.1f s: %s", time.Since(l.began).Seconds(), fmt.Sprintf(format, args...))
}

func TestMain(m *testing.M) {
	long.ExitIfShort()
	m.Run()
}
