package mgmt

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Operations are an operator's functions for a node that concern neither definitions nor settings. RabbitMQ provides
// them only in its command line. Here they are below /api/warren, for mqctl.
type Operations interface {
	Shutdown()                 // ends the process, soon after returning
	Suspend()                  // stops accepting clients
	Resume() error             // accepts clients again
	Revive() error             // ends maintenance
	Draining() bool            // reports whether the node is in maintenance
	ChannelMax() uint16        // value offered to clients; 0: no limit
	SetChannelMax(most uint16) // for new connections
	Logs() *logging.Log        // for reading the log
	Reload() error             // reads the settings again, as on SIGHUP

	// Drain starts maintenance: it closes clients' connections and accepts no new ones. It returns when the node's
	// queue leaders have moved, with the names of the queues that no other node can lead.
	Drain(context.Context) (staying []string, err error)
}

// operations are the routes for these functions.
var operations = []route{
	{"GET", "warren/node", member, func(r *request) error { writeNode(r.out, r.srv.opt.Node); return nil }},
	{"POST", "warren/shutdown", admin, (*request).shutdown},
	{"POST", "warren/suspend-listeners", admin, func(r *request) error { r.srv.opt.Host.Suspend(); return r.done() }},
	{"POST", "warren/resume-listeners", admin, func(r *request) error { return r.after(r.srv.opt.Host.Resume()) }},
	{"POST", "warren/drain", admin, (*request).drain},
	{"POST", "warren/revive", admin, func(r *request) error { return r.after(r.srv.opt.Host.Revive()) }},
	{"PUT", "warren/memory-high-watermark", admin, (*request).setMemoryLimit},
	{"PUT", "warren/disk-free-limit", admin, (*request).setDiskLimit},
	{"PUT", "warren/alarms/{resource}", admin, func(r *request) error { return r.setAlarm(true) }},
	{"DELETE", "warren/alarms/{resource}", admin, func(r *request) error { return r.setAlarm(false) }},
	{"POST", "warren/authenticate", admin, (*request).authenticate},
	{"POST", "warren/explain/access/{vhost}", admin, (*request).explainAccess},
	{"GET", "warren/security", admin, (*request).checkSecurity},
	{"PUT", "warren/log-level", admin, (*request).setLogLevel},
	{"POST", "warren/reopen-logs", admin, func(r *request) error { return r.after(r.srv.opt.Host.Logs().Reopen()) }},
	{"POST", "warren/reload", admin, (*request).reload},
	{"GET", "warren/log", admin, (*request).log},
	{"GET", "warren/message-sizes", monitor, (*request).messageSizes},
	{"GET", "warren/quarantine", admin, (*request).quarantined},
	{"POST", "warren/quarantine/{id}", admin, (*request).restoreQuarantined},
	{"DELETE", "warren/quarantine/{id}", admin, (*request).discardQuarantined},
	{"GET", "warren/stuck", admin, (*request).stuck},
	{"GET", "warren/threads", admin, (*request).threads},
	{"GET", "warren/settings", admin, (*request).liveSettings},
	{"PUT", "warren/settings", admin, (*request).changeSettings},
	{"POST", "warren/check/{component}/{vhost}", policymaker, (*request).checkLink},
	{"POST", "warren/preview/policies/{vhost}/{name}", policymaker, previewPolicy(false)},
	{"POST", "warren/preview/operator-policies/{vhost}/{name}", admin, previewPolicy(true)},
	{"GET", "warren/explain/queues/{vhost}/{queue}", reader, (*request).explainQueue},
	{"GET", "warren/explain/exchanges/{vhost}/{exchange}", reader, (*request).explainExchange},
}

func (r *request) after(err error) error {
	if err != nil {
		return err
	}
	return r.done()
}

// messageSizes returns the number of published messages by size.
func (r *request) messageSizes() error {
	type bucket struct {
		most  int64 // upper limit in bytes; 0: none
		count int64
	}
	sizes := r.srv.opt.Broker.MessageSizes()
	upTo, all, _ := sizes.Read()
	var buckets []bucket
	before := uint64(0)
	for i, n := range upTo {
		buckets = append(buckets, bucket{sizes.Bounds[i], int64(n - before)})
		before = n
	}
	buckets = append(buckets, bucket{0, int64(all - before)})
	return list(r, view.Source[bucket]{Items: buckets, Put: func(e *view.Encoder, b bucket) {
		if b.most > 0 {
			e.Int("most", b.most)
		}
		e.Int("count", b.count)
	}})
}

func (r *request) drain() error {
	ctx, stop := r.untilStopped()
	defer stop()
	staying, err := r.srv.opt.Host.Drain(ctx)
	if err != nil {
		return refusedByCluster(err)
	}
	if len(staying) == 0 {
		return r.done()
	}
	return r.object(func(e *view.Encoder) { e.Strings("staying", staying) })
}

// untilStopped returns a context that ends with the request, or when the application is being stopped.
func (r *request) untilStopped() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(r.Context())
	forget := context.AfterFunc(r.srv.life, cancel)
	return ctx, func() {
		forget()
		cancel()
	}
}

func (r *request) shutdown() error {
	r.srv.opt.Log.Info("stopping", "user", r.user.UserName)
	r.srv.opt.Host.Shutdown()
	return r.done()
}

func (r *request) reload() error {
	return r.unlessStopped(func() error {
		if err := r.srv.opt.Host.Reload(); err != nil {
			return badRequest("%v", err)
		}
		return nil
	})
}

// unlessStopped executes a function that may take long. It returns early if the application is being stopped, because
// that waits for all requests to end.
func (r *request) unlessStopped(do func() error) error {
	ended := make(chan error, 1)
	go func() { ended <- do() }() // ends at the latest when the application has stopped
	select {
	case err := <-ended:
		return r.after(err)
	case <-r.srv.life.Done():
		return errStopped
	}
}

// limit parses {"relative": 0.4} or {"absolute": "2GB"}.
func (r *request) limit() (l alarm.Limit, err error) {
	b, err := r.body(maxBody)
	if err != nil {
		return l, err
	}
	if s := b.string("absolute", ""); s != "" && b.err == nil {
		l.Absolute, err = config.ParseBytes(s)
		if err != nil {
			return l, badRequest("absolute: %v", err)
		}
		return l, nil
	}
	switch v := b.members["relative"].(type) {
	case float64:
		l.Relative = v
	case int64:
		l.Relative = float64(v)
	default:
		b.fail(`a limit is {"relative": 0.4} or {"absolute": "2GB"}`)
	}
	if b.err == nil && l.Relative < 0 {
		b.fail("relative is less than 0")
	}
	return l, b.err
}

func (r *request) setMemoryLimit() error {
	l, err := r.limit()
	if err != nil {
		return err
	}
	if l.Relative > 1 {
		return badRequest("relative is a part of the memory, between 0 and 1")
	}
	r.srv.opt.Broker.Alarms.SetMemoryLimit(l)
	return r.done()
}

func (r *request) setDiskLimit() error {
	l, err := r.limit()
	if err != nil {
		return err
	}
	r.srv.opt.Broker.Alarms.SetDiskLimit(l)
	return r.done()
}

// setAlarm raises or clears an alarm until the state of the resource changes. It is for testing clients.
func (r *request) setAlarm(on bool) error {
	switch r.arg("resource") {
	case "memory":
		r.srv.opt.Broker.Alarms.SetMemory(on)
	case "disk":
		r.srv.opt.Broker.Alarms.SetDisk(on)
	default:
		return errNotFound
	}
	return r.done()
}

func (r *request) setLogLevel() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("level")
	if b.err != nil {
		return b.err
	}
	level, err := logging.ParseLevel(b.string("level", ""))
	if err != nil {
		return badRequest("%v", err)
	}
	r.audit("log level "+b.string("level", ""), nil) // now, because the new level may suppress the request's own line
	r.srv.opt.Host.Logs().SetLevel(b.string("category", ""), level)
	return r.after(b.err)
}

// log returns the last lines of the log and, if requested, all following ones as they are written.
func (r *request) log() error {
	lines := 50
	if s := r.URL.Query().Get("lines"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 0 {
			return badRequest("lines is a number")
		}
		lines = n
	}
	logs := r.srv.opt.Host.Logs()
	more := make(chan string, 1000) // buffer for a slow client; lines beyond it are dropped
	if r.flag("follow") {
		defer logs.Attach(logging.Unset, logging.Plain, func(l logging.Line) {
			select {
			case more <- string(l.Text):
			default:
			}
		})()
	}
	r.out.Header().Set("Content-Type", "text/plain; charset=utf-8")
	for _, l := range logs.Tail(lines) {
		if _, err := r.out.Write([]byte(l + "\n")); err != nil {
			return nil
		}
	}
	if !r.flag("follow") {
		return nil
	}
	var expired <-chan time.Time
	if end := r.user.Expires(); !end.IsZero() {
		expired = time.After(time.Until(end))
	}
	flush := http.NewResponseController(r.out)
	for {
		if flush.Flush() != nil {
			return nil
		}
		select {
		case l := <-more:
			if _, err := r.out.Write([]byte(l + "\n")); err != nil {
				return nil
			}
		case <-r.Context().Done():
			return nil
		case <-expired:
			return nil
		case <-r.srv.life.Done():
			return nil
		}
	}
}

// liveSettings changes settings until the next start.
func (r *request) liveSettings() error {
	return r.object(func(e *view.Encoder) {
		e.Int("channel_max", int64(r.srv.opt.Host.ChannelMax()))
		e.Strings("loopback_users", r.srv.opt.Users.LoopbackUsers())
	})
}

func (r *request) changeSettings() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	most := b.int("channel_max", int64(r.srv.opt.Host.ChannelMax()))
	if most < 0 || most > 65535 {
		b.fail("channel_max is a number between 0 and 65535")
	}
	users := r.srv.opt.Users.LoopbackUsers()
	if v, ok := b.members["loopback_users"]; ok {
		list, isList := v.([]any)
		if !isList {
			b.fail("loopback_users is a list of names")
		}
		users = nil
		for _, u := range list {
			name, isName := u.(string)
			if !isName {
				b.fail("loopback_users is a list of names")
			}
			users = append(users, name)
		}
	}
	if b.err != nil {
		return b.err
	}
	return r.unlessStopped(func() error {
		r.srv.opt.Host.SetChannelMax(uint16(most))
		r.srv.opt.Users.SetLoopbackUsers(users)
		return nil
	})
}
