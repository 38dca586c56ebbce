package status

import (
	"cmp"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// healthy answers a successful check. more may be nil.
func healthy(r *rest.Request, more func(*view.Encoder)) error {
	return r.WriteObject(func(e *view.Encoder) {
		e.String("status", "ok")
		if more != nil {
			more(e)
		}
	})
}

// unhealthy answers a failed check. The status is 503, which load balancers understand.
func unhealthy(r *rest.Request, reason string, more func(*view.Encoder)) error {
	r.SetStatus(http.StatusServiceUnavailable)
	return r.WriteObject(func(e *view.Encoder) {
		e.String("status", "failed")
		e.String("reason", reason)
		if more != nil {
			more(e)
		}
	})
}

// slowMirror is the resource of the only alarm that blocks no publisher.
const slowMirror = "slow_mirror"

// checkAlarms fails while any node of the cluster has an alarm, is a slow mirror, or has a stopped queue.
func checkAlarms(r *rest.Request) error {
	var remote []any
	for _, s := range r.Stops() {
		remote = append(remote, map[string]any{
			"node": r.Node(), "resource": stoppedQueue, "vhost": s.VHost, "name": cmp.Or(s.Queue, s.Exchange, s.File),
			"reason": s.Reason(r.Node()),
		})
	}
	for _, name := range slowMirrors(r) {
		remote = append(remote, map[string]any{"node": name, "resource": slowMirror})
	}
	for _, a := range r.AskPeers(r.AsPeerRequest()) {
		for _, m := range a.FailedChecks() {
			list, _ := m["alarms"].([]any)
			for _, alarm := range list { // several nodes may report the same slow mirror
				if !slices.ContainsFunc(remote, func(known any) bool { return reflect.DeepEqual(known, alarm) }) {
					remote = append(remote, alarm)
				}
			}
		}
	}
	return reportAlarms(r, remote)
}

// checkLocalAlarms fails while this node has an alarm.
func checkLocalAlarms(r *rest.Request) error { return reportAlarms(r, nil) }

func reportAlarms(r *rest.Request, remote []any) error {
	res := r.Broker().Alarms.Resources()
	var low []string
	if res.MemoryAlarm {
		low = append(low, "memory")
	}
	if res.DiskAlarm {
		low = append(low, "disk")
	}
	if low == nil && remote == nil {
		return healthy(r, nil)
	}
	reason := "There are slow mirrors in the cluster"
	blocks := func(alarm any) bool { m, _ := alarm.(map[string]any); return m["resource"] != slowMirror }
	if low != nil || slices.ContainsFunc(remote, blocks) {
		reason = "There are alarms in effect in the cluster"
	}
	return unhealthy(r, reason, func(e *view.Encoder) {
		if e.Array("alarms") {
			for _, s := range low {
				e.Object("")
				e.String("node", r.Node())
				e.String("resource", s)
				e.End()
			}
			for _, a := range remote {
				e.Value("", a)
			}
			e.End()
		}
	})
}

func (api *API) checkPort(r *rest.Request) error {
	port, err := strconv.ParseUint(r.Param("port"), 10, 16)
	if err != nil {
		return rest.BadRequest("Invalid port")
	}
	all := api.Host.Listeners()
	if slices.ContainsFunc(all, func(l Listener) bool { return l.port() == int(port) }) {
		return healthy(r, func(e *view.Encoder) { e.Int("port", int64(port)) })
	}
	return unhealthy(r, "No active listener", func(e *view.Encoder) {
		e.Int("missing", int64(port))
		if e.Array("ports") {
			for _, l := range all {
				e.Int("", int64(l.port()))
			}
			e.End()
		}
	})
}

// checkProtocol succeeds if there is a listener for one of the protocols in the path, which are separated by commas.
func (api *API) checkProtocol(r *rest.Request) error {
	requested := strings.Split(strings.ToLower(r.Param("protocol")), ",")
	var served []string
	for _, l := range api.Host.Listeners() {
		if !slices.Contains(served, l.Protocol) {
			served = append(served, l.Protocol)
		}
	}
	for _, p := range requested {
		p = rabbitmq.ListenerProtocol(p)
		if slices.Contains(served, p) {
			return healthy(r, func(e *view.Encoder) { e.String("protocol", p) })
		}
	}
	return unhealthy(r, "No active listener", func(e *view.Encoder) {
		e.String("missing", strings.Join(requested, ","))
		e.Strings("protocols", served)
	})
}

// daysPerUnit are the units for a certificate's remaining time, in days.
var daysPerUnit = map[string]int{"day": 1, "week": 7, "month": 30, "year": 365}

// checkCertificates fails if a certificate of one of the node's listeners expires within the given time.
func (api *API) checkCertificates(r *rest.Request) error {
	n, err := strconv.Atoi(r.Param("within"))
	if err != nil || n < 0 || n > 1000 {
		return rest.BadRequest("Invalid expiration value.")
	}
	days := daysPerUnit[strings.TrimSuffix(r.Param("unit"), "s")]
	if days == 0 {
		return rest.BadRequest("Time unit not recognised. Supported units: days, weeks, months, years.")
	}
	end := time.Now().AddDate(0, 0, n*days)
	expiring := slices.DeleteFunc(api.Host.Listeners(), func(l Listener) bool {
		return len(l.Certificates) == 0 || l.Certificates[0].NotAfter.After(end)
	})
	if len(expiring) == 0 {
		return healthy(r, nil)
	}
	return unhealthy(r, "Certificates expiring", func(e *view.Encoder) {
		for _, l := range view.Objects(e, "expired", expiring) {
			e.String("node", r.Node())
			e.String("protocol", l.Protocol)
			e.Int("port", int64(l.port()))
			e.String("certfile_expires_on", l.Certificates[0].NotAfter.UTC().Format(time.RFC3339))
		}
	})
}

// checkResponds always succeeds, for checks that only need a response.
func checkResponds(r *rest.Request) error { return healthy(r, nil) }

// checkInService fails while the node is in maintenance.
func (api *API) checkInService(r *rest.Request) error {
	if api.Host.Draining() {
		return unhealthy(r, "this node is in maintenance mode", nil)
	}
	return healthy(r, nil)
}

// checkReady returns the same result as /readyz.
func (api *API) checkReady(r *rest.Request) error {
	if reason := api.Host.Unready(); reason != "" {
		return unhealthy(r, reason, nil)
	}
	return healthy(r, nil)
}

// checkConnectionLimit fails if the node has reached its limit of connections.
func (api *API) checkConnectionLimit(r *rest.Request) error {
	most := api.Settings().ConnectionMax
	if n := len(r.Broker().Clients.All()); n >= most {
		return unhealthy(r, "the node has as many connections as it may", func(e *view.Encoder) {
			e.Int("limit", int64(most))
			e.Int("connections", int64(n))
		})
	}
	return healthy(r, nil)
}

// checkNode is an older, general check. The check fails while there is an alarm.
func checkNode(r *rest.Request) error {
	if reason := r.Broker().Alarms.Reason(); reason != "" {
		return unhealthy(r, "the broker is "+reason, nil)
	}
	return healthy(r, nil)
}

// aliveQueue is the queue for aliveness tests. As in RabbitMQ the queue is not deleted afterwards.
const aliveQueue = "aliveness-test"

// checkAlive sends a message through a queue of the vhost, with the permissions of the request's user.
func checkAlive(r *rest.Request) error {
	a := r.Access()
	q, _, err := a.DeclareQueue(broker.QueueSpec{Name: aliveQueue})
	if err != nil {
		return err
	}
	body := amqp.GeneratedName("")
	_, err = a.Publish(r.Context(), "", aliveQueue, &amqp.Properties{}, []byte(body), r.ClientName())
	if wait, ok := err.(*admission.Wait); ok && wait.Alarm != "" {
		return unhealthy(r, "the broker is "+wait.Alarm, nil)
	} else if err != nil {
		return err
	}
	taken, err := inspect.Take(a, q, 1, 1, r.ClientName())
	if err != nil {
		return err
	}
	defer taken.Close()
	taken.Settle(inspect.Acked)
	// Another test may have taken this message, but then the other test's message would have been here.
	if len(taken.Messages) == 0 {
		return unhealthy(r, "a message did not arrive", nil)
	}
	return healthy(r, nil)
}

// stoppedQueue is the resource of an alarm about a queue that damage has stopped.
const stoppedQueue = "stopped_queue"
