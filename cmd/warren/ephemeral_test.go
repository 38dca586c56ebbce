package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

// An ephemeral broker prints one line, serves at its URL, and deletes its data however the test ends it.
func TestEphemeral(t *testing.T) {
	for _, tt := range []struct {
		name   string
		signal os.Signal // nil: standard input is closed
	}{
		{"end of input", nil}, {"SIGTERM", syscall.SIGTERM}, {"SIGINT", syscall.SIGINT}, {"SIGHUP", syscall.SIGHUP},
	} {
		t.Run(tt.name, func(t *testing.T) {
			must := func(errs ...error) {
				t.Helper()
				if err := errors.Join(errs...); err != nil {
					t.Fatal(err)
				}
			}
			temp, conf := t.TempDir(), filepath.Join(t.TempDir(), "warren.conf")
			must(os.WriteFile(conf, []byte("default_user = ann\n"), 0o600))
			cmd := warren(t, "--ephemeral", "--config", conf)
			cmd.Env = append(cmd.Env, "TMPDIR="+temp, "WARREN_HEARTBEAT=not even read")
			in, errIn := cmd.StdinPipe()
			pipe, errOut := cmd.StdoutPipe()
			log, errLog := cmd.StderrPipe()
			must(errIn, errOut, errLog, cmd.Start())
			out := bufio.NewReader(pipe)
			line, err := out.ReadBytes('\n')
			var urls map[string]string
			must(err, json.Unmarshal(line, &urls))
			for key, want := range map[string]string{
				"url": "amqp://ann:guest@", "stream_url": "rabbitmq-stream://ann:", "management_url": "http://ann:",
			} {
				if !strings.HasPrefix(urls[key], want) {
					t.Errorf("%s does not begin with %s: %s", key, want, line)
				}
			}
			c, err := client.Dial(urls["url"])
			must(err)
			defer c.Close()
			if data, _ := os.ReadDir(temp); len(data) != 1 {
				t.Errorf("the temporary folder has %v", data)
			}

			must(log.Close()) // as when the test's process has died
			if tt.signal == nil {
				must(in.Close())
			} else {
				must(cmd.Process.Signal(tt.signal))
			}
			more, err := io.ReadAll(out)
			must(err, cmd.Wait())
			if left, _ := os.ReadDir(temp); len(left) > 0 || len(more) > 0 {
				t.Errorf("files left: %v; further output: %q", left, more)
			}
		})
	}
}

// A log that nobody reads stops neither the broker nor its end. An operator ends the broker here. That is a clean
// stop, because a kill could cut off the answer to the operator.
func TestEphemeralWithUnreadLog(t *testing.T) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	cmd := warren(t, "--ephemeral")
	cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir())
	_, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	_, errLog := cmd.StderrPipe()
	must(errIn, errOut, errLog, cmd.Start())
	var urls ephemeralURLs
	must(json.NewDecoder(out).Decode(&urls))
	for range 400 { // their lines are more than a pipe holds
		c, err := client.Dial(urls.URL)
		must(err)
		must(c.Close())
	}
	c, err := client.Dial(urls.URL)
	must(err)
	closed := c.NotifyClose(make(chan *client.Error, 1))
	res, err := http.Post(urls.ManagementURL+"/api/warren/shutdown", "application/json", nil)
	must(err)
	must(res.Body.Close(), cmd.Wait())
	if e := <-closed; e == nil || e.Code != client.ConnectionForced {
		t.Errorf("the client was told %v", e)
	}
}

func TestEphemeralFaults(t *testing.T) {
	for _, tt := range []struct{ flag, value, want string }{
		{"--data", "here", "remove --data"},
		{"--listen", "127.0.0.1:1", "remove --listen"},
		{"--config", "none.conf", "none.conf: no such file"},
	} {
		temp := t.TempDir()
		cmd := warren(t, "--ephemeral", tt.flag, tt.value)
		cmd.Env = append(cmd.Env, "TMPDIR="+temp)
		out, err := cmd.Output()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != statusConfig || len(out) > 0 {
			t.Fatalf("%s: printed %q, and ended with %v", tt.flag, out, err)
		}
		if said := string(exit.Stderr); !strings.Contains(said, tt.want) || strings.Count(said, "\n") != 1 {
			t.Errorf("%s: said %q, want one line with %q", tt.flag, said, tt.want)
		}
		if left, _ := os.ReadDir(temp); len(left) > 0 {
			t.Errorf("%s: files left: %v", tt.flag, left)
		}
	}
}
