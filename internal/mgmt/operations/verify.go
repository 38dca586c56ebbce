package operations

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// A verifyLine is a line of the response to a verification: the progress of one node, or with Done its result.
type verifyLine struct {
	Node  string `json:"node"`
	Done  bool   `json:"done"`
	Error string `json:"error,omitempty"` // why the node has not checked everything
	scrub.Report
}

// progressInterval is the least time between two lines of progress of a node.
const progressInterval = 200 * time.Millisecond

// lineTimeout is the time in which the client must accept a line.
const lineTimeout = time.Minute

// verify runs the scrubber on all nodes at once, and streams lines of JSON. Each node of the cluster gets a line with
// Done, even a node that is down. The work ends when the client is gone.
func (api *API) verify(r *rest.Request) error {
	var logs []uint64
	if r.VHost != nil {
		logs = r.VHost.LogsOf(r.Param("queue"))
		if logs == nil {
			return rest.ErrNotFound
		}
	}
	ctx, cancel := r.UntilStopped()
	defer cancel()
	out := r.RawBody("application/x-ndjson")
	r.SetHeader("Cache-Control", "no-cache")
	var mu sync.Mutex // guards the response
	write := func(l verifyLine) {
		mu.Lock()
		defer mu.Unlock()
		r.SetWriteDeadline(time.Now().Add(lineTimeout)) // a client that stalls must not keep the scrubber
		defer r.SetWriteDeadline(time.Time{})
		if json.NewEncoder(out).Encode(l) != nil || r.Flush() != nil {
			cancel()
		}
	}
	var others sync.WaitGroup
	defer others.Wait()
	for _, n := range r.OtherNodes() {
		if n.Type != "witness" {
			others.Go(func() { verifyOn(ctx, r, n.Name, write) }) // ends with ctx at the latest
		}
	}
	var wrote time.Time
	own := verifyLine{Node: r.Node()}
	report, err := api.Scrubber.Verify(ctx, logs, func(progress scrub.Report) {
		if time.Since(wrote) >= progressInterval {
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
func verifyOn(ctx context.Context, r *rest.Request, node string, write func(verifyLine)) {
	if res, err := r.Send(ctx, node, r.AsPeerRequest(), http.NoBody); err == nil {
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
