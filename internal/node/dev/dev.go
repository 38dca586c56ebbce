// Package dev is "warren dev": a broker for trying things out, with every protocol open, as one node or a cluster on
// this machine.
//
// The package writes a settings file for each node, runs the nodes as child processes, and tells the user their
// addresses. The nodes are ordinary: they have the defaults of production, and sync their data. A node that is killed
// stays down until the user starts it again. Other machines reach the nodes only if a password is set, and never as
// guest.
package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// Options are the parameters of Run.
type Options struct {
	Program    string   // the path of warren
	Dir        string   // for data, settings and logs; it is created
	Nodes      int      // 1, 3 or 5
	PortOffset int      // is added to all usual ports
	Host       string   // the IP address for clients and the web pages
	Password   string   // of the user admin; "": no such user is created
	Files      []string // the user's settings, as for "warren --config". They and the environment take precedence

	Out  io.Writer   // for the user
	Keys <-chan byte // the digit of a node kills or starts that node; nil without a terminal
}

// admin is the user of Options.Password.
const admin = "admin"

// A SettingsError is an error of Run whose cause is in the options or the settings.
type SettingsError struct{ error }

// A broker is the state of Run. Only Run's goroutine uses it.
type broker struct {
	Options
	nodes []*process
	ended chan *process // has room for all nodes
}

// Run starts the nodes, and returns when ctx ends or no node is left. By then all nodes have stopped.
func Run(ctx context.Context, o Options) error {
	if o.Host == "localhost" {
		o.Host = loopback
	}
	if err := o.check(); err != nil {
		return SettingsError{err}
	}
	b := &broker{Options: o, ended: make(chan *process, o.Nodes)}
	if err := b.prepare(ctx); err != nil {
		return err
	}
	defer b.stop()
	if err := b.start(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if link, err := b.link(); err != nil {
		b.say("In other folders mqctl will need --data: %v", err)
	} else {
		defer os.Remove(link)
	}
	b.welcome()
	return b.supervise(ctx)
}

func (b *broker) say(format string, args ...any) { fmt.Fprintf(b.Out, format+"\n", args...) }

// prepare writes and checks the settings of all nodes.
func (b *broker) prepare(ctx context.Context) (err error) {
	for i := range b.Nodes {
		p := &process{name: "the broker", dir: b.Dir, stem: filepath.Join(b.Dir, "dev")}
		if b.Nodes > 1 {
			dir := filepath.Join(b.Dir, nodeName(i))
			p = &process{name: nodeName(i), dir: dir, stem: dir}
		}
		p.api, err = client.New(client.Options{Dir: p.dir})
		if err != nil {
			return err
		}
		if p.api.Ping(ctx) == nil {
			return fmt.Errorf("a broker runs already with its data in %s: stop it, or choose another folder "+
				"with --data", p.dir)
		}
		b.nodes = append(b.nodes, p)
	}
	secret := ""
	err = os.MkdirAll(b.Dir, 0o700)
	if err == nil && b.Nodes > 1 {
		secret, err = b.secret()
	}
	if err != nil {
		return fmt.Errorf("%w; choose another folder with --data", err)
	}
	for i, p := range b.nodes {
		if err := os.WriteFile(p.stem+".conf", []byte(b.settings(i, secret)), 0o600); err != nil {
			return err
		}
		p.files = append([]string{p.stem + ".conf"}, b.Files...)
		p.cfg, _, err = config.Sources{Files: p.files, Env: os.Environ()}.Load() // the node logs the warnings
		if err == nil {
			err = b.checkExposure(p.cfg)
		}
		if err != nil {
			return SettingsError{err}
		}
		if err := b.checkPorts(p.cfg); err != nil {
			return err
		}
	}
	return nil
}

// start returns when all nodes serve clients, and the user of the password exists.
func (b *broker) start(ctx context.Context) error {
	for _, p := range b.nodes {
		if err := b.launch(p); err != nil {
			return err
		}
	}
	slow := time.After(15 * time.Second)
	for slices.ContainsFunc(b.nodes, func(p *process) bool { return !p.sees(ctx, b.Nodes) }) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case p := <-b.ended:
			p.cmd = nil
			return fmt.Errorf("%s does not start: %s", p.name, p.lastLine())
		case <-slow:
			b.say("Still starting. %s says what the broker waits for.", b.nodes[0].stem+".log")
		case <-time.After(50 * time.Millisecond):
		}
	}
	if b.Password == "" {
		return nil
	}
	first := b.nodes[0]
	err := first.api.Put(ctx, client.Path("users", admin),
		map[string]string{"password": b.Password, "tags": "administrator"})
	if err == nil {
		err = first.api.Put(ctx, client.Path("permissions", first.cfg.DefaultVhost, admin),
			map[string]string{"configure": ".*", "write": ".*", "read": ".*"})
	}
	if err != nil {
		return fmt.Errorf("create the user %s: %w", admin, err)
	}
	return nil
}

// link makes the broker known to mqctl. The link is named after the offset, which no other running broker has.
func (b *broker) link() (string, error) {
	folder := config.DevLinks(os.Getenv)
	if folder == "" {
		return "", errors.New("HOME is not set")
	}
	dir, err := filepath.Abs(b.Dir)
	link := filepath.Join(folder, strconv.Itoa(b.PortOffset))
	os.Remove(link) // that of a killed broker
	return link, cmp.Or(err, os.MkdirAll(folder, 0o700), os.Symlink(dir, link))
}

// supervise follows the keys, and reports the ends of nodes.
func (b *broker) supervise(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case key := <-b.Keys:
			if i := int(key) - '0'; i >= 0 && i < b.Nodes {
				b.toggle(b.nodes[i])
			}
		case p := <-b.ended:
			state := p.cmd.ProcessState
			p.cmd = nil
			switch {
			case ctx.Err() != nil: // Ctrl-C has reached the node first
			case b.Keys != nil:
				b.say("%s is down (%v). Press %d to start it again.", p.name, state, slices.Index(b.nodes, p))
			case slices.ContainsFunc(b.nodes, (*process).runs):
				b.say("%s is down (%v). This starts it again:\n  %s", p.name, state, b.command(p))
			case state.Success():
				return nil
			default:
				return fmt.Errorf("%s has ended (%v); its log is %s.log", p.name, state, p.stem)
			}
		}
	}
}

// toggle kills a node that runs, and starts one that is down.
func (b *broker) toggle(p *process) {
	if p.runs() {
		p.cmd.Process.Kill() // an error means that it has ended by itself
	} else if err := b.launch(p); err != nil {
		b.say("%v", err)
	} else {
		b.say("%s is starting, and will catch up with the others.", p.name)
	}
}

// stop ends the nodes cleanly, and waits for them.
func (b *broker) stop() {
	running := slices.DeleteFunc(slices.Clone(b.nodes), func(p *process) bool { return !p.runs() })
	for _, p := range running {
		p.cmd.Process.Signal(syscall.SIGTERM)
	}
	for range running {
		<-b.ended
	}
}
