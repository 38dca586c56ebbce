package mgmt

import (
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// healthy answers a successful check. more may be nil.
func (r *request) healthy(more func(*view.Encoder)) error {
	return r.object(func(e *view.Encoder) {
		e.String("status", "ok")
		if more != nil {
			more(e)
		}
	})
}

// unhealthy answers a failed check. The status is 503, which load balancers understand.
func (r *request) unhealthy(reason string, more func(*view.Encoder)) error {
	r.status = http.StatusServiceUnavailable
	return r.object(func(e *view.Encoder) {
		e.String("status", "failed")
		e.String("reason", reason)
		if more != nil {
			more(e)
		}
	})
}

// slowMirror is the resource of the only alarm that blocks no publisher.
const slowMirror = "slow_mirror"

// checkAlarms fails while any node of the cluster has an alarm, or is a slow mirror.
func (r *request) checkAlarms() error {
	var far []any
	for _, name := range r.slowMirrors() {
		far = append(far, map[string]any{"node": name, "resource": slowMirror})
	}
	for _, a := range r.ask(r.peers(), r.same()) {
		for _, m := range a.failed() {
			list, _ := m["alarms"].([]any)
			for _, alarm := range list { // several nodes may report the same slow mirror
				if !slices.ContainsFunc(far, func(known any) bool { return reflect.DeepEqual(known, alarm) }) {
					far = append(far, alarm)
				}
			}
		}
	}
	return r.alarms(far)
}

// checkLocalAlarms fails while this node has an alarm.
func (r *request) checkLocalAlarms() error { return r.alarms(nil) }

func (r *request) alarms(far []any) error {
	res := r.srv.opt.Broker.Alarms.Resources()
	var short []string
	if res.MemoryAlarm {
		short = append(short, "memory")
	}
	if res.DiskAlarm {
		short = append(short, "disk")
	}
	if short == nil && far == nil {
		return r.healthy(nil)
	}
	reason := "There are slow mirrors in the cluster"
	blocks := func(alarm any) bool { m, _ := alarm.(map[string]any); return m["resource"] != slowMirror }
	if short != nil || slices.ContainsFunc(far, blocks) {
		reason = "There are alarms in effect in the cluster"
	}
	return r.unhealthy(reason, func(e *view.Encoder) {
		if e.Array("alarms") {
			for _, s := range short {
				e.Object("")
				e.String("node", r.srv.opt.Node)
				e.String("resource", s)
				e.End()
			}
			for _, a := range far {
				e.Value("", a)
			}
			e.End()
		}
	})
}

func (r *request) checkPort() error {
	port, err := strconv.ParseUint(r.arg("port"), 10, 16)
	if err != nil {
		return badRequest("Invalid port")
	}
	all := r.srv.opt.Host.Listeners()
	if slices.ContainsFunc(all, func(l Listener) bool { return l.port() == int(port) }) {
		return r.healthy(func(e *view.Encoder) { e.Int("port", int64(port)) })
	}
	return r.unhealthy("No active listener", func(e *view.Encoder) {
		e.Int("missing", int64(port))
		if e.Array("ports") {
			for _, l := range all {
				e.Int("", int64(l.port()))
			}
			e.End()
		}
	})
}

// protocols maps alternative names of protocols that clients use.
var protocols = map[string]string{
	"amqp091": "amqp", "amqp0.9.1": "amqp", "amqp0-9-1": "amqp", "amqp-0-9-1": "amqp",
	"amqps": "amqp/ssl", "amqp/tls": "amqp/ssl",
	"prometheus": "http/prometheus", "management": "http",
}

// checkProtocol succeeds if there is a listener for one of the protocols in the path, which are separated by commas.
func (r *request) checkProtocol() error {
	asked := strings.Split(strings.ToLower(r.arg("protocol")), ",")
	var spoken []string
	for _, l := range r.srv.opt.Host.Listeners() {
		if !slices.Contains(spoken, l.Protocol) {
			spoken = append(spoken, l.Protocol)
		}
	}
	for _, p := range asked {
		if other := protocols[p]; other != "" {
			p = other
		}
		if slices.Contains(spoken, p) {
			return r.healthy(func(e *view.Encoder) { e.String("protocol", p) })
		}
	}
	return r.unhealthy("No active listener", func(e *view.Encoder) {
		e.String("missing", strings.Join(asked, ","))
		e.Strings("protocols", spoken)
	})
}

// spans are the units for a certificate's remaining time, in days.
var spans = map[string]int{"day": 1, "week": 7, "month": 30, "year": 365}

// checkCertificates fails if a certificate of one of the node's listeners expires within the given time.
func (r *request) checkCertificates() error {
	n, err := strconv.Atoi(r.arg("within"))
	if err != nil || n < 0 || n > 1000 {
		return badRequest("Invalid expiration value.")
	}
	days := spans[strings.TrimSuffix(r.arg("unit"), "s")]
	if days == 0 {
		return badRequest("Time unit not recognised. Supported units: days, weeks, months, years.")
	}
	end := time.Now().AddDate(0, 0, n*days)
	late := slices.DeleteFunc(r.srv.opt.Host.Listeners(), func(l Listener) bool {
		return len(l.Certificates) == 0 || l.Certificates[0].NotAfter.After(end)
	})
	if len(late) == 0 {
		return r.healthy(nil)
	}
	return r.unhealthy("Certificates expiring", func(e *view.Encoder) {
		if !e.Array("expired") {
			return
		}
		for _, l := range late {
			e.Object("")
			e.String("node", r.srv.opt.Node)
			e.String("protocol", l.Protocol)
			e.Int("port", int64(l.port()))
			e.String("certfile_expires_on", l.Certificates[0].NotAfter.UTC().Format(time.RFC3339))
			e.End()
		}
		e.End()
	})
}

// checkPlain always succeeds, for checks that only need an answer.
func (r *request) checkPlain() error { return r.healthy(nil) }

// checkInService fails while the node is in maintenance.
func (r *request) checkInService() error {
	if r.srv.opt.Host.Draining() {
		return r.unhealthy("this node is in maintenance mode", nil)
	}
	return r.healthy(nil)
}

// checkReady returns the same result as /readyz.
func (r *request) checkReady() error {
	if reason := r.srv.opt.Host.Unready(); reason != "" {
		return r.unhealthy(reason, nil)
	}
	return r.healthy(nil)
}

// checkRoom fails if the node has reached its limit of connections.
func (r *request) checkRoom() error {
	most := r.srv.opt.Host.Settings().ConnectionMax
	if n := len(r.srv.opt.Broker.Clients()); n >= most {
		return r.unhealthy("the node has as many connections as it may", func(e *view.Encoder) {
			e.Int("limit", int64(most))
			e.Int("connections", int64(n))
		})
	}
	return r.healthy(nil)
}

// checkNode is an older, general check. It fails while there is an alarm.
func (r *request) checkNode() error {
	if reason, _ := r.srv.opt.Broker.Alarms.Reason(); reason != "" {
		return r.unhealthy("the broker is "+reason, nil)
	}
	return r.healthy(nil)
}

// aliveQueue is the queue for aliveness tests. As in RabbitMQ it is not deleted afterwards.
const aliveQueue = "aliveness-test"

// checkAlive sends a message through a queue of the vhost, with the permissions of the request's user.
func (r *request) checkAlive() error {
	a := r.access()
	q, _, err := a.DeclareQueue(broker.QueueSpec{Name: aliveQueue})
	if err != nil {
		return err
	}
	body := broker.GeneratedName("")
	if _, err := a.Publish("", aliveQueue, &amqp.Properties{}, []byte(body), r.peer()); err != nil {
		return err
	}
	taken, err := inspect.Take(a, q, 1, 1, r.peer())
	if err != nil {
		return err
	}
	defer taken.Close()
	taken.Settle(inspect.Acked)
	// Another test may have taken this message, but then its own would have been here.
	if len(taken.Messages) == 0 {
		return r.unhealthy("a message did not arrive", nil)
	}
	return r.healthy(nil)
}
