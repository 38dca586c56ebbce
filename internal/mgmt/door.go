package mgmt

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"

	"github.com/warrenmq/warren/internal/mgmt/view"
)

// An Application is the broker in a node's process, which can be stopped and started again.
type Application interface {
	StopApp() error
	StartApp() error
	Name() string
	Shutdown() // ends the process, soon after returning
	// Former returns the folders with data that the node has set aside.
	Former() []string
	// Reset makes the node a new one, and removes it from its cluster. It refuses if queues depend on the node's
	// copies. With force it does not contact the other nodes. It deletes the node's data only if there are no messages,
	// or if the cluster has them; otherwise it sets the data aside. Like the following methods it requires that the
	// application is stopped.
	Reset(ctx context.Context, force bool) error
	// Join makes the node, after a Reset, join the cluster of another node at the next start. kind is the same as for
	// Become.
	Join(ctx context.Context, node, kind string) error
	// Become changes the node's type to disc or ram.
	Become(kind string) error
	// Remains returns the data that the node would have if it continued without the other nodes of its cluster. Like
	// Recover it is for a node without a majority, and works whether the application is running or not.
	Remains(context.Context) (*Remains, error)
	// Recover makes the node continue without the node called lost, or without all others if lost is "".
	Recover(ctx context.Context, lost string) (*Recovery, error)
	API() http.Handler // nil while the application is stopped
}

// A Door serves the node's operator on the Unix socket in the data folder. It exists as long as the process, so that
// the application can be stopped and started through it. It passes all other requests on to the application's API.
type Door struct {
	app   Application
	http  *httpServer
	audit *slog.Logger
}

// OpenDoor starts serving requests on l.
func OpenDoor(l net.Listener, app Application, log *slog.Logger) *Door {
	d := &Door{app: app, audit: auditLog(log)}
	d.http = newHTTP(d, log)
	d.http.serve(l, func(err error) { log.Error("operator's socket failed", "error", err) })
	return d
}

// Close stops serving. Running requests are aborted when ctx ends.
func (d *Door) Close(ctx context.Context) { d.http.close(ctx) }

var (
	errStopped = &fault{http.StatusServiceUnavailable, "stopped", "the broker is stopped; 'mqctl start_app' starts it"}
	errRunning = &fault{http.StatusConflict, "running",
		"the broker has to be stopped first; 'mqctl stop_app' does that"}
)

// ServeHTTP implements http.Handler.
func (d *Door) ServeHTTP(w http.ResponseWriter, h *http.Request) {
	var err error
	switch h.Method + " " + h.URL.Path {
	case "POST /api/warren/stop-app":
		err = d.app.StopApp()
	case "POST /api/warren/start-app":
		err = d.app.StartApp()
	case "POST /api/warren/reset", "POST /api/warren/force-reset",
		"POST /api/warren/join-cluster", "POST /api/warren/node-type":
		if d.app.API() != nil {
			err = errRunning
			break
		}
		before := d.app.Former()
		err = d.change(h)
		kept := slices.DeleteFunc(d.app.Former(), func(f string) bool { return slices.Contains(before, f) })
		if err == nil && len(kept) > 0 {
			d.note(h, nil)
			writeJSON(w, map[string][]string{"kept": kept})
			return
		}
	case "GET /api/warren/remains":
		var left *Remains
		left, err = d.app.Remains(h.Context())
		if err == nil {
			writeJSON(w, left)
			return
		}
		err = refusedByCluster(err)
	case "POST /api/warren/recover":
		var done *Recovery
		done, err = d.app.Recover(h.Context(), h.URL.Query().Get("lost"))
		if err == nil {
			d.note(h, nil)
			writeJSON(w, done)
			return
		}
		err = refusedByCluster(err)
	case "GET /api/warren/node":
		writeNode(w, d.app.Name())
		return
	case "POST /api/warren/shutdown":
		defer d.app.Shutdown() // after the line in the audit log
	default:
		if api := d.app.API(); api != nil {
			api.ServeHTTP(w, h)
			return
		}
		err = errStopped
	}
	if h.Method == http.MethodPost {
		d.note(h, err)
	}
	if err != nil {
		writeFault(w, h, asFault(err))
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// note writes a request to the audit log.
func (d *Door) note(h *http.Request, err error) {
	writeAudit(d.audit, h.Method+" "+h.URL.EscapedPath(), err, "user", operator, "peer", "socket")
}

// change executes the operations that require a stopped application.
func (d *Door) change(h *http.Request) error {
	var about struct{ Node, Type string }
	if data, err := io.ReadAll(io.LimitReader(h.Body, maxBody)); err != nil {
		return err
	} else if len(data) > 0 && json.Unmarshal(data, &about) != nil {
		return errNotJSON
	}
	var err error
	switch h.URL.Path {
	case "/api/warren/join-cluster":
		err = d.app.Join(h.Context(), about.Node, about.Type)
	case "/api/warren/node-type":
		err = d.app.Become(about.Type)
	case "/api/warren/force-reset":
		err = d.app.Reset(h.Context(), true)
	default:
		err = d.app.Reset(h.Context(), false)
	}
	if err != nil {
		return refusedByCluster(err)
	}
	return nil
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v) // fails only if the client is gone
}

// writeNode writes the information that mqctl needs about a node whose application may be stopped.
func writeNode(w http.ResponseWriter, name string) {
	e := view.NewEncoder()
	e.Object("")
	e.String("node", name)
	e.Int("pid", int64(os.Getpid()))
	e.End()
	w.Header().Set("Content-Type", "application/json")
	w.Write(e.Bytes())
}
