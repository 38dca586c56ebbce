package mqctl

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// survivorState describes the data that a surviving node of a cluster still has, in the API's format.
type survivorState struct {
	Node   string    `json:"node"`
	Seen   time.Time `json:"seen"`
	Others []struct {
		Name    string `json:"name"`
		Address string `json:"address"`
		Answers bool   `json:"answers"`
	} `json:"others"`
	Queues []struct {
		VHost    string `json:"vhost"`
		Name     string `json:"name"`
		Messages int    `json:"messages"`
		Copy     string `json:"copy"`
	} `json:"queues"`
	InMemory bool `json:"in_memory,omitempty"`
}

// recoverCluster shows the node's data and, after a confirmation, turns the node into a cluster of its own.
func recoverCluster(c *call) error {
	var left survivorState
	if err := c.api.Get(c, "/warren/remains", &left); err != nil {
		return localOnly(err)
	}
	if c.format == "json" {
		c.print("%s", compact(left))
	} else {
		left.print(c.out)
	}
	question := "Are the other nodes gone for good, and is this one to go on alone?"
	if err := c.confirm(question, "the cluster is recovered"); err != nil {
		return err
	}
	var done recovery
	if err := c.api.Post(c, "/warren/recover", nil, &done); err != nil {
		return err
	}
	return c.recovered(&done)
}

// markLost declares another node permanently lost.
func (c *call) markLost(name string) error {
	c.say("Removing node %s from the cluster. Warning: messages that only this node has may be lost", name)
	var done recovery
	if err := c.api.Post(c, "/warren/recover?lost="+url.QueryEscape(name), nil, &done); err != nil {
		return localOnly(err)
	}
	if len(done.Needed) > 0 {
		c.say("That is done when %s is back in its cluster. If these nodes are gone for good too, say so of each: %s",
			done.Left.Node, strings.Join(done.Needed, ", "))
		return nil
	}
	done.Left.print(c.out)
	return c.recovered(&done)
}

// A recovery is the API's response to a request to recover a cluster.
type recovery struct {
	Left   survivorState
	Starts bool
	Needed []string
}

// recovered waits until the node serves clients, unless it is stopped.
func (c *call) recovered(done *recovery) error {
	if !done.Starts {
		c.say("Node %s is a cluster of its own now. Once started it serves all that it has, and new nodes can join.",
			done.Left.Node)
		return nil
	}
	err := c.await(5*time.Minute, c.ready)
	if err == nil {
		c.say("Node %s is a cluster of its own now. It serves all that it has, and new nodes can join.", done.Left.Node)
	}
	return err
}

// maxIncomplete is the number of incomplete queues that are listed by name.
const maxIncomplete = 50

func (r *survivorState) print(w io.Writer) {
	messages, whole := 0, 0
	for _, q := range r.Queues {
		messages += q.Messages
		if q.Copy == "synchronised" {
			whole++
		}
	}
	fmt.Fprintf(w, "Node %s has\n", r.Node)
	fmt.Fprintf(w, "  messages: %d\n", messages)
	fmt.Fprintf(w, "  queues: %d, synchronised here: %d\n", len(r.Queues), whole)
	fmt.Fprintf(w, "It was last in its cluster at %s.\n", r.Seen.Local().Format(time.DateTime))
	if r.InMemory {
		fmt.Fprintln(w, "It is a ram node: do not stop it. "+
			"The recovery writes its messages to disk, and makes it a disc node.")
	}
	if whole < len(r.Queues) {
		fmt.Fprintln(w, "\nThese queues had messages elsewhere that are not here:")
	}
	named := 0
	for _, q := range r.Queues {
		if q.Copy == "synchronised" {
			continue
		}
		named++
		if named > maxIncomplete {
			fmt.Fprintf(w, "  and %d more\n", len(r.Queues)-whole-maxIncomplete)
			break
		}
		fmt.Fprintf(w, "  '%s' in vhost '%s': %d messages here, copy: %s\n", q.Name, q.VHost, q.Messages, q.Copy)
	}
	fmt.Fprintln(w, "\nIt will go on without")
	for _, o := range r.Others {
		state := "does not answer"
		if o.Answers {
			state = "WARNING: it answers"
		}
		fmt.Fprintf(w, "  %s at %s: %s\n", o.Name, o.Address, state)
	}
}

const wakeTimeout = time.Minute // enough for a process that only opens a socket

// startOffline starts the process of a node that is not running, without its broker, so that the node answers on its
// control socket. Call stop to end the process.
func (c *call) startOffline() (stop func(), err error) {
	none := func() {}
	if c.flags.String("url") != "" || c.flags.String("username") != "" {
		return none, nil
	}
	folder := ""
	for _, dir := range c.dataFolders() {
		api, err := client.New(client.Options{Dir: dir})
		if err == nil {
			err = api.Ping(c)
		}
		if err == nil || errors.Is(err, fs.ErrPermission) { // connect reports whose folder it is
			return none, nil
		}
		if _, err := os.Stat(filepath.Join(dir, "lock")); err == nil && folder == "" {
			folder = dir
		}
	}
	if folder == "" {
		return none, nil // connect reports what is missing
	}
	warren, err := findWarren()
	if err != nil {
		return nil, err
	}
	c.flags.Set("data", folder)
	said := &bytes.Buffer{}
	cmd := exec.Command(warren, "--stopped", "--data", folder)
	if folder == c.here.DataOf(c.flags.String("node")) {
		cmd.Args[0] = rabbitmq.Server // so that it finds the cluster's secret where rabbitmq-server does
	}
	cmd.Env = append(os.Environ(), "WARREN_HEALTH__PORT=none")
	cmd.Stdout, cmd.Stderr = said, said
	if err := asOwner(cmd, folder); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	ended := make(chan struct{})
	go func() { // ends with the process
		cmd.Wait()
		close(ended)
	}()
	stop = func() {
		cmd.Process.Signal(syscall.SIGTERM)
		<-ended
	}
	api, err := client.New(client.Options{Dir: folder})
	if err != nil {
		stop()
		return nil, err
	}
	for late := time.After(wakeTimeout); api.Ping(c) != nil; {
		select {
		case <-ended:
			lines := strings.Split(strings.TrimSpace(said.String()), "\n")
			return nil, failed(exitUnavailable, "%s", lines[len(lines)-1])
		case <-late:
			err = failed(exitUnavailable, "%s does not answer", warren)
		case <-c.Done():
			err = c.Err()
		case <-time.After(10 * time.Millisecond):
			continue
		}
		stop()
		return nil, err
	}
	return stop, nil
}

// findWarren returns the path of the broker's program: next to mqctl, or in the PATH.
func findWarren() (string, error) {
	if own, err := os.Executable(); err == nil {
		own, err = filepath.EvalSymlinks(own)
		if err == nil {
			if beside := filepath.Join(filepath.Dir(own), "warren"); isFile(beside) {
				return beside, nil
			}
		}
	}
	found, err := exec.LookPath("warren")
	if err != nil {
		return "", failed(exitUnavailable, "no node runs there, and the program 'warren', which could read its data, "+
			"is neither beside this one nor in the PATH")
	}
	return found, nil
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// asOwner makes root start cmd as the owner of the node's data. Otherwise cmd would create files that the node cannot
// open.
func asOwner(cmd *exec.Cmd, folder string) error {
	info, err := os.Stat(folder)
	if err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 && owner.Uid != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	}
	return nil
}

// confirm asks a question at the terminal, unless the flag --yes is set. The result is nil if the answer is yes. effect
// says what the command does.
func (c *call) confirm(question, effect string) error {
	return c.confirmWith("yes", question+" (yes/no)", effect)
}

// confirmWith is confirm for another answer than yes.
func (c *call) confirmWith(expected, question, effect string) error {
	if c.flags.Bool("yes") {
		return nil
	}
	if !isTerminal(c.in) {
		return failed(exitUsage,
			"Nothing was changed: there is no terminal to ask at. With --yes %s without a question.", effect)
	}
	fmt.Fprintf(c.out, "\n%s ", question)
	typed := make(chan string, 1)
	go func() { // ends with a line, or with the program
		line, _ := bufio.NewReader(c.in).ReadString('\n')
		typed <- strings.TrimSpace(line)
	}()
	select {
	case answer := <-typed:
		if answer != strings.TrimSpace(expected) {
			return failed(exitUsage, "Nothing was changed.")
		}
		return nil
	case <-c.Done():
		return c.Err()
	}
}
