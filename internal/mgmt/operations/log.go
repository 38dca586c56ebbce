package operations

import (
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/observability/logging"
)

func (api *API) setLogLevel(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("level")
	name, category := b.String("level", ""), b.String("category", "")
	if b.Err != nil {
		return b.Err
	}
	level, err := logging.ParseLevel(name)
	if err != nil {
		return rest.BadRequest("%v", err)
	}
	r.Audit("log level "+name, nil) // now, because the new level may suppress the request's own line
	api.Host.Logs().SetLevel(category, level)
	return r.NoContent()
}

// tailLog returns the last lines of the log and, if requested, each further line as it is written.
func (api *API) tailLog(r *rest.Request) error {
	lines := 50
	if s := r.URL.Query().Get("lines"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 0 {
			return rest.BadRequest("lines must be a whole number that is not negative")
		}
		lines = n
	}
	logs := api.Host.Logs()
	more := make(chan string, 1000) // buffer for a slow client; lines that do not fit are dropped
	if r.QueryBool("follow") {
		defer logs.Attach(logging.Unset, logging.Plain, func(l logging.Line) {
			select {
			case more <- string(l.Text):
			default:
			}
		})()
	}
	out := r.RawBody("text/plain; charset=utf-8")
	for _, l := range logs.Tail(lines) {
		if _, err := out.Write([]byte(l + "\n")); err != nil {
			return nil
		}
	}
	if !r.QueryBool("follow") {
		return nil
	}
	var expired <-chan time.Time
	if end := r.User.Expires(); !end.IsZero() {
		expired = time.After(time.Until(end))
	}
	for {
		if r.Flush() != nil {
			return nil
		}
		select {
		case l := <-more:
			if _, err := out.Write([]byte(l + "\n")); err != nil {
				return nil
			}
		case <-r.Context().Done():
			return nil
		case <-expired:
			return nil
		case <-r.Stopping():
			return nil
		}
	}
}

func (api *API) reopenLogs(r *rest.Request) error { return r.NoContentUnless(api.Host.Logs().Reopen()) }
