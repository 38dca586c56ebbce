package dev

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// A process is one node, through all its starts.
type process struct {
	name  string
	dir   string   // its data folder
	stem  string   // the path of its .conf, .log and .pid, without the extension
	files []string // of its settings
	cfg   *config.Config
	api   *client.Client // over the socket in dir

	cmd *exec.Cmd // nil while the node is down
}

func (p *process) runs() bool { return p.cmd != nil }

func (b *broker) command(p *process) *exec.Cmd {
	args := []string{"--data", p.dir}
	for _, file := range p.files {
		args = append(args, "--config", file)
	}
	return exec.Command(b.Program, args...)
}

// launch starts the process of a node that is down.
func (b *broker) launch(p *process) error {
	log, err := os.OpenFile(p.stem+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the process has its own copy
	cmd := b.command(p)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, endsWithParent()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	p.cmd = cmd
	err = os.WriteFile(p.stem+".pid", []byte(strconv.Itoa(cmd.Process.Pid)+"\n"), 0o600)
	go func() { // ends with the process
		cmd.Wait() // its result is in cmd.ProcessState
		os.Remove(p.stem + ".pid")
		b.ended <- p
	}()
	return err
}

// sees reports whether the node serves clients, and knows this number of running nodes.
func (p *process) sees(ctx context.Context, nodes int) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var all []struct{ Running bool }
	if p.api.Get(ctx, "/health/checks/ready-to-serve-clients", nil) != nil ||
		p.api.Get(ctx, "/nodes?columns=running", &all) != nil {
		return false
	}
	for _, n := range all {
		if n.Running {
			nodes--
		}
	}
	return nodes <= 0
}

// lastLine returns the end of the node's log, which says why the node has ended.
func (p *process) lastLine() string {
	log, _ := os.ReadFile(p.stem + ".log") // without a log there is nothing to say
	log = bytes.TrimSpace(log)
	return string(log[bytes.LastIndexByte(log, '\n')+1:])
}
