package mgmt

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/scrub"
)

// A verifyLine is a line of the answer to a verification: the progress of one node, or with Done its result.
type verifyLine struct {
	Node  string `json:"node"`
	Done  bool   `json:"done"`
	Error string `json:"error,omitempty"` // why the node has not checked everything
	scrub.Report
}

// progressEvery is the least time between two lines of progress of a node.
const progressEvery = 200 * time.Millisecond

// verify runs the scrubber on all nodes at once, and streams lines of JSON. Each node of the cluster gets a line with
// Done, also if it does not run. The work ends when the client is gone.
func (r *request) verify() error {
	var logs []uint64
	if r.vhost != nil {
		logs = r.vhost.LogsOf(r.arg("queue"))
		if logs == nil {
			return errNotFound
		}
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(r.srv.life, cancel)()
	r.out.Header().Set("Content-Type", "application/x-ndjson")
	r.out.Header().Set("Cache-Control", "no-cache")
	conn := http.NewResponseController(r.out)
	var mu sync.Mutex // guards r.out and conn
	write := func(l verifyLine) {
		mu.Lock()
		defer mu.Unlock()
		conn.SetWriteDeadline(time.Now().Add(idleTimeout)) // a client that stalls must not keep the scrubber
		defer conn.SetWriteDeadline(time.Time{})
		if json.NewEncoder(r.out).Encode(l) != nil || conn.Flush() != nil {
			cancel()
		}
	}
	var others sync.WaitGroup
	defer others.Wait()
	for _, n := range r.otherNodes() {
		if n.Type != "witness" {
			others.Go(func() { r.verifyOn(ctx, n.Name, write) }) // ends with ctx at the latest
		}
	}
	var wrote time.Time
	own := verifyLine{Node: r.srv.opt.Node}
	report, err := r.srv.opt.Scrubber.Verify(ctx, logs, func(progress scrub.Report) {
		if time.Since(wrote) >= progressEvery {
			own.Report, own.Problems, wrote = progress, nil, time.Now()
			write(own)
		}
	})
	own.Report, own.Done = report, true
	if err != nil {
		own.Error = "the node stops"
	}
	write(own)
	return nil
}

// verifyOn passes the lines of another node to write.
func (r *request) verifyOn(ctx context.Context, node string, write func(verifyLine)) {
	if res, err := r.send(ctx, node, r.same(), http.NoBody); err == nil {
		defer res.Body.Close()
		for lines := json.NewDecoder(res.Body); res.StatusCode == http.StatusOK; {
			var l verifyLine
			if lines.Decode(&l) != nil {
				break
			}
			write(l)
			if l.Done {
				return
			}
		}
	}
	write(verifyLine{Node: node, Done: true, Error: "the node does not answer"})
}
