package schedule

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A Schedule is a node's settings for backups, as the API shows them. Times are in Unix milliseconds.
type Schedule struct {
	Node        string `json:"node"`
	Location    string `json:"location"` // "": the node makes no backups
	Schedule    string `json:"schedule"`
	Next        int64  `json:"next,omitempty"`
	KeepLast    int    `json:"keep_last,omitempty"`
	Encrypted   bool   `json:"encrypted"`
	LastSuccess int64  `json:"last_success,omitempty"` // of the cluster, also by mqctl
}

// Routes returns the calls of this package. Only an administrator starts a backup, since that may delete old ones.
func (s *Scheduler) Routes() []rest.Route {
	return []rest.Route{
		rest.Get("warren/backup-schedules", rest.Monitor, s.listSchedules),
		rest.Get("warren/backup-runs", rest.Monitor, func(r *rest.Request) error { return writeList(r, s.Runs()) }),
		rest.Post("warren/backup-runs/{node}", rest.Admin, rest.OnNode(s.start)),
	}
}

func writeList[T any](r *rest.Request, items []T) error {
	return rest.WriteMergedList(r, view.Source[T]{Items: items, Put: func(e *view.Encoder, it T) {
		object, _ := json.Marshal(it) // it has only texts and numbers
		rest.WritePeerObject(e, object)
	}})
}

func (s *Scheduler) listSchedules(r *rest.Request) error {
	cfg := s.opt.Settings
	own := Schedule{
		Node: s.opt.Node, Location: cfg.Location, Schedule: cfg.Schedule, KeepLast: cfg.KeepLast,
		Encrypted: cfg.KeyFile != "", LastSuccess: transfer.LastBackup(r.Broker()) * 1000,
	}
	if next := cfg.Next(time.Now()); !next.IsZero() {
		own.Next = next.UnixMilli()
	}
	return writeList(r, []Schedule{own})
}

func (s *Scheduler) start(r *rest.Request) error {
	if s.opt.Settings.Location == "" {
		return rest.BadRequest("node %s has no place for backups: set warren.backup.location", s.opt.Node)
	}
	if err := s.begin(0); err != nil {
		return rest.NewError(http.StatusConflict, "conflict", err.Error())
	}
	return r.NoContent()
}
