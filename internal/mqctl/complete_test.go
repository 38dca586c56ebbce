package mqctl

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

func TestComplete(t *testing.T) {
	defer func(d time.Duration) { completeTimeout = d }(completeTimeout)
	completeTimeout = 5 * time.Minute
	n := startNode(t)
	env := map[string]string{"WARREN_DATA_DIR": n.Settings().DataDir}
	for _, args := range []string{
		"declare queue name=orders",
		"declare queue name=order-items",
		"add_vhost shop",
		"set_policy --priority 1 short .* {\"max-length\":1}",
	} {
		if _, errs, status := mqctl(t, "mqctl", env, "", strings.Fields(args)...); status != 0 {
			t.Fatal(args, errs)
		}
	}
	for _, tt := range []struct {
		words string // the last word is to be completed; _ stands for an empty one
		want  string
	}{
		{"list_q", "list_queues list_queue_aliases"},
		{"comp", "completion"},
		{"pol", "policy"},
		{"policy _", "explain"},
		{"-p _", "/ shop"},
		{"delete_queue ord", "order-items orders"},
		{"delete_queue --vhost shop ord", ""},
		{"delete_queue --if-e", "--if-empty"},
		{"list_queues name messages_u", "messages_unacknowledged messages_unacknowledged_ram"},
		{"list_queues --formatter c", "csv"},
		{"clear_policy _", "short"},
		{"set_user_tags gu", "guest"},
		{"set_user_tags guest monitoring ad", "administrator"},
		{"declare po", "policy"},
		{"list_queues --no-such-option x", ""},
		{"no_such_command x", ""},
	} {
		words := strings.Fields(tt.words)
		for i := range words {
			words[i] = strings.TrimPrefix(words[i], "_")
		}
		out, _, _ := mqctl(t, "mqctl", env, "", append([]string{completeVerb}, words...)...)
		var got []string
		for line := range strings.Lines(out) {
			word, _, _ := strings.Cut(strings.TrimSpace(line), "\t")
			got = append(got, word)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s becomes %q, want %q", tt.words, got, tt.want)
		}
	}
}

// TestEventStream checks that events are printed as they happen, one JSON object per line.
func TestEventStream(t *testing.T) {
	n := startNode(t)
	env := map[string]string{"WARREN_DATA_DIR": n.Settings().DataDir}
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p := program{name: "rabbitmq-diagnostics", in: strings.NewReader(""), out: w, err: io.Discard,
		here: surroundings(t, env)}
	ended := make(chan int, 1)
	go func() { ended <- p.run(ctx, []string{"consume_event_stream", "--pattern", "vhost.created"}) }() // ends with ctx

	// The test cannot see when the command begins to listen: therefore it creates vhosts until an event is printed.
	seen := make(chan string, 1)
	go func() { // ends with the first line
		line, _ := bufio.NewReader(r).ReadString('\n')
		go io.Copy(io.Discard, r) // ends with the pipe
		seen <- line
	}()
	api, err := client.New(client.Options{Dir: n.Settings().DataDir})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	for i := 0; ; i++ {
		if err := api.Put(t.Context(), path("vhosts", fmt.Sprint("v", i)), object{}); err != nil {
			t.Fatal(err)
		}
		select {
		case line := <-seen:
			var event struct{ Event, Name string }
			err := json.Unmarshal([]byte(line), &event)
			if err != nil || event.Event != "vhost.created" || !strings.HasPrefix(event.Name, "v") {
				t.Errorf("the event is %q, %v", line, err)
			}
			cancel()
			if status := <-ended; status != 0 {
				t.Errorf("it ends with %d", status)
			}
			w.Close()
			if out, _, _ := mqctl(t, "rabbitmqctl", env, "", "list_queues", "-s"); out != "" {
				t.Errorf("it leaves queues: %s", out)
			}
			return
		default:
		}
	}
}

// A name that a client has chosen is one word on bash's command line, and nothing in it is expanded.
func TestBashQuotesNames(t *testing.T) {
	const name = "my $HOME *"
	script := "mqctl() { echo '" + name + "'; }\n" + strings.ReplaceAll(completionScripts["bash"], "NAME", "mqctl") +
		`COMP_WORDS=(mqctl group describe my); COMP_CWORD=3; _mqctl; eval "printf '[%s]' ${COMPREPLY[*]}"`
	out, err := exec.Command("bash", "-c", script).CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("needs bash")
	}
	if string(out) != "["+name+"]" {
		t.Errorf("the words are %s (%v)", out, err)
	}
}
