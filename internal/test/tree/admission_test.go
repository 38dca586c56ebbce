package tree

import (
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/needs"
)

// unadmitted has the functions and methods that would let a client's effect past its admission, or that only admission
// needs. Of the protocols and the management API only the listed files may use them, for the reason given.
var unadmitted = map[string]map[string]string{
	"queue.Queue.Submit":   {},
	"queue.Flusher.Submit": {},
	"queue.Queue.Post": {
		"copies.go": resumes, "credit.go": resumes, "pacer.go": resumes, "prefetch.go": resumes,

		"mqtt/state/retainer.go":    "an admitted publish, for a session that has subscribed during the publish",
		"mqtt/state/store_wills.go": "a will, which was admitted with its CONNECT",
		"mqtt/state/wills.go":       "the repeated end of a will",
	},
	"dispatch.Batch.Add":     {"mqtt/state/retained.go": "clears retained messages"},
	"dispatch.Batch.AddMove": {},

	"queue.Queue.Purge":          {},
	"broker.Queue.Purge":         {},
	"stream.Stream.DeleteBefore": {"kafka/offsets.go": "after Access.Admit"},
	"broker.VHost.DeclareQueue":  {},
	"broker.VHost.DeleteQueue":   {"mqtt/state/sessions.go": "a share group has lost its last member"},

	"alarm.Monitor.Blocked":     {"admission.go": "Session.Blocked", "info.go": "the connection's state"},
	"alarm.Monitor.Reason":      {"admission.go": "Session.Blocked", "status/health.go": "a health check"},
	"quota.Quotas.Storage":      {},
	"quota.Quotas.PublishMeter": {},
	"protocol.Session.Blocked": {
		"admission.go": "notifies the client", "held.go": "a close does not wait for an alarm",
		"amqp1/incoming.go": "gives no credit",
	},
}

const resumes = "resumes deliveries"

// A protocol only translates the answer of admission. What stores needs a broker.Admission, which the compiler checks.
func TestEffectsAreAdmitted(t *testing.T) {
	needs.AllProtocols(t)
	b, used := linkedBroker(t), map[string]bool{}
	for dir, uses := range b.uses {
		for id, o := range uses {
			name := methodName(o)
			allowed, watched := unadmitted[name]
			used[name] = true
			position := b.fset.Position(id.Pos())
			_, file, _ := strings.Cut(position.Filename, "/internal/protocol/")
			if strings.HasPrefix(dir, "internal/mgmt") {
				_, file, _ = strings.Cut(position.Filename, "/internal/mgmt/")
			}
			if watched && file != "" && allowed[file] == "" {
				t.Errorf("%s: %s goes past admission: see internal/broker/admission.go", position, name)
			}
			used[name+file] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unadmitted)) {
		if !used[name] {
			t.Errorf("nothing uses %s. If it has another name now, list that", name)
		}
		for file := range unadmitted[name] {
			if !used[name+file] {
				t.Errorf("%s no longer uses %s: delete the exception", file, name)
			}
		}
	}
}

// methodName returns PACKAGE.TYPE.METHOD; "" if o is no method of a named type.
func methodName(o types.Object) string {
	f, ok := o.(*types.Func)
	if !ok || f.Signature().Recv() == nil || f.Pkg() == nil {
		return ""
	}
	_, receiver, _ := strings.Cut(types.TypeString(f.Signature().Recv().Type(), (*types.Package).Name), ".")
	return f.Pkg().Name() + "." + receiver + "." + f.Name()
}
