// Package control serves the node's operator on the control socket, a Unix socket in the data folder. internal/node
// starts the server. The socket exists as long as the process, so that the operator can stop and start the broker
// through the socket. The package handles the calls that must work while the broker is stopped, and passes all other
// calls to the management API. The package asks for no login: the listener of package socket accepts only the folder's
// owner and root.
package control

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// An Application is the broker in a node's process, which can be stopped and started again.
type Application interface {
	StopApp() error
	StartApp() error
	Name() string
	Shutdown() // ends the process, soon after returning
	// QuarantinedFolders returns the folders with data that the node has quarantined.
	QuarantinedFolders() []string
	// Reset removes the node from its cluster, and makes it a new node. Reset refuses if queues depend on the node's
	// copies. With force Reset does not contact the other nodes. The node's data is deleted only if there are no
	// messages, or if the cluster has the messages; otherwise the data is quarantined. Reset, Join and SetNodeType
	// require that the application is stopped.
	Reset(ctx context.Context, force bool) error
	// Join makes the node, after a Reset, join the cluster of another node at the next start. kind is the same as for
	// SetNodeType.
	Join(ctx context.Context, node, kind string) error
	// SetNodeType changes the node's type to disc or ram.
	SetNodeType(kind string) error
	// PreviewRecovery returns the data that the node would have if it continued without the other nodes of its cluster.
	// PreviewRecovery and Recover are for a node without a majority, and work whether the application is running or
	// not.
	PreviewRecovery(context.Context) (*RecoveryPreview, error)
	// Recover makes the node continue without the node called lost, or without all others if lost is "".
	Recover(ctx context.Context, lost string) (*Recovery, error)
	API() http.Handler // nil while the application is stopped
	// Starting returns what a start of the application waits for, as a sentence for the operator; "" if no start has
	// begun.
	Starting() string
}

// A Server serves the control socket.
type Server struct {
	app   Application
	http  *rest.HTTPServer
	audit rest.AuditLog
}

// Serve starts serving requests on l.
func Serve(l net.Listener, app Application, log *slog.Logger) *Server {
	s := &Server{app: app, audit: rest.NewAuditLog(log)}
	s.http = rest.NewHTTPServer(s, log)
	s.http.Serve(l, func(err error) { log.Error("control socket failed", "error", err) })
	return s
}

// Close stops serving. Running requests are aborted when ctx ends.
func (s *Server) Close(ctx context.Context) { s.http.Close(ctx) }

var errRunning = rest.NewError(http.StatusConflict, "running",
	"the broker has to be stopped first; 'mqctl stop_app' does that")

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, h *http.Request) {
	var result any // nil: the response has no body
	var err error
	switch h.Method + " " + h.URL.Path {
	case "POST /api/warren/stop-app":
		err = s.app.StopApp()
	case "POST /api/warren/start-app":
		err = s.app.StartApp()
	case "POST /api/warren/reset", "POST /api/warren/force-reset",
		"POST /api/warren/join-cluster", "POST /api/warren/node-type":
		result, err = s.changeStoppedNode(h)
	case "GET /api/warren/remains":
		result, err = orConflict(s.app.PreviewRecovery(h.Context()))
	case "POST /api/warren/recover":
		result, err = orConflict(s.app.Recover(h.Context(), h.URL.Query().Get("lost")))
	case "GET /api/warren/node":
		w.Header().Set("Content-Type", "application/json")
		w.Write(nodeInfo(s.app.Name()))
		return
	case "POST /api/warren/shutdown":
		defer s.app.Shutdown() // after the line in the audit log
	default:
		if api := s.app.API(); api != nil {
			api.ServeHTTP(w, h)
			return
		}
		err = rest.ErrStopped
		if why := s.app.Starting(); why != "" {
			err = rest.NewError(http.StatusServiceUnavailable, "starting", why)
		}
	}
	if h.Method == http.MethodPost {
		s.audit.Write(h.Method+" "+h.URL.EscapedPath(), err, "user", rest.OperatorName, "peer", "socket")
	}
	switch {
	case err != nil:
		rest.WriteError(w, h, err)
	case result != nil:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(result) // fails only if the client is gone
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// orConflict returns the result of an operation, or its error with status 409.
func orConflict(result any, err error) (any, error) { return result, rest.Conflict(err) }

// changeStoppedNode executes an operation that requires a stopped application. The result lists the folders that the
// operation has quarantined, and is nil if there are none.
func (s *Server) changeStoppedNode(h *http.Request) (result any, err error) {
	if s.app.API() != nil {
		return nil, errRunning
	}
	before := s.app.QuarantinedFolders()
	if err := s.changeMembership(h); err != nil {
		return nil, err
	}
	kept := slices.DeleteFunc(s.app.QuarantinedFolders(), func(f string) bool { return slices.Contains(before, f) })
	if len(kept) == 0 {
		return nil, nil
	}
	return map[string][]string{"kept": kept}, nil
}

// changeMembership resets the node, joins a cluster, or changes the node's type.
func (s *Server) changeMembership(h *http.Request) error {
	var params struct{ Node, Type string }
	if data, err := io.ReadAll(io.LimitReader(h.Body, rest.MaxBody)); err != nil {
		return err
	} else if len(data) > 0 && json.Unmarshal(data, &params) != nil {
		return rest.ErrNotJSON
	}
	var err error
	switch h.URL.Path {
	case "/api/warren/join-cluster":
		err = s.app.Join(h.Context(), params.Node, params.Type)
	case "/api/warren/node-type":
		err = s.app.SetNodeType(params.Type)
	case "/api/warren/force-reset":
		err = s.app.Reset(h.Context(), true)
	default:
		err = s.app.Reset(h.Context(), false)
	}
	return rest.Conflict(err)
}

// nodeInfo returns the information that mqctl needs about a node whose application may be stopped.
func nodeInfo(name string) []byte {
	e := view.NewEncoder()
	e.Object("")
	e.String("node", name)
	e.Int("pid", int64(os.Getpid()))
	e.End()
	return e.Bytes()
}

// Routes returns the call of the control socket that the API's ports have too.
func Routes() []rest.Route {
	return []rest.Route{rest.Get("warren/node", rest.Management, getNodeInfo)}
}

func getNodeInfo(r *rest.Request) error {
	r.RawBody("application/json").Write(nodeInfo(r.Node())) // fails only if the client is gone
	return nil
}
