// Package operations has the calls of the management API that maintain a node or a cluster: draining, upgrades,
// limits and alarms, the log, leaders of queues, verification, damage and quarantine. RabbitMQ has most of these
// operations only in its command line, so the calls are mostly below /api/warren, for mqctl. internal/mgmt serves its
// Routes.
// Operations that need a stopped broker are in package control.
package operations

import (
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// An API has what the handlers need besides the request.
type API struct {
	Host     Host
	Users    *auth.Store
	Scrubber *scrub.Scrubber
}

// Routes returns the calls of this package.
func (api *API) Routes() []rest.Route {
	return []rest.Route{
		rest.Post("rebalance/queues", rest.Admin, rebalance),

		rest.Get("damage", rest.Management, listDamage),
		rest.Delete("damage", rest.Admin, dismissDamage),
		rest.Get("damage/{vhost}/{queue}", rest.VHostViewer, listDamage),
		rest.Delete("damage/{vhost}/{queue}", rest.Admin, dismissDamage),
		rest.Get("warren/stopped-queues", rest.Management, listStopped),
		rest.Get("warren/copies/{vhost}/{queue}", rest.Admin, listCopies),
		rest.Put("warren/copies/{vhost}/{queue}", rest.Admin, chooseCopy),
		rest.Get("warren/bad-blocks", rest.Admin, api.listBadBlocks),
		rest.Post("warren/bad-blocks/discard", rest.Admin, api.discardBadBlocks),
		rest.Post("verify", rest.Admin, api.verify),
		rest.Post("verify/{vhost}/{queue}", rest.Admin, api.verify),

		rest.Post("warren/shutdown", rest.Admin, api.shutdown),
		rest.Post("warren/suspend-listeners", rest.Admin, api.suspendListeners),
		rest.Post("warren/resume-listeners", rest.Admin, api.resumeListeners),
		rest.Post("warren/drain", rest.Admin, api.drain),
		rest.Post("warren/revive", rest.Admin, api.revive),
		rest.Put("warren/memory-high-watermark", rest.Admin, rest.With(readLimit, setMemoryLimit)),
		rest.Put("warren/disk-free-limit", rest.Admin, rest.With(readLimit, setDiskLimit)),
		rest.Put("warren/alarms/{resource}", rest.Admin, raiseAlarm),
		rest.Delete("warren/alarms/{resource}", rest.Admin, clearAlarm),
		rest.Put("warren/log-level", rest.Admin, api.setLogLevel),
		rest.Post("warren/reopen-logs", rest.Admin, api.reopenLogs),
		rest.Post("warren/reload", rest.Admin, api.reload),
		rest.Get("warren/log", rest.Admin, api.tailLog),
		rest.Get("warren/quarantine", rest.Admin, listQuarantined),
		rest.Post("warren/quarantine/{id}", rest.Admin, restoreQuarantined),
		rest.Delete("warren/quarantine/{id}", rest.Admin, discardQuarantined),
		rest.Get("warren/settings", rest.Admin, api.getLiveSettings),
		rest.Put("warren/settings", rest.Admin, api.changeSettings),

		rest.Get("warren/upgrade", rest.Monitor, api.getUpgrade),
		rest.Post("warren/upgrade/finalize", rest.Admin, api.finalizeUpgrade),
		rest.Put("warren/upgrade/hold", rest.Admin, api.holdUpgrade),
		rest.Delete("warren/upgrade/hold", rest.Admin, api.resumeUpgrade),

		rest.Delete("warren/nodes/{node}", rest.Admin, forgetNode),
		rest.Post("warren/nodes/{node}/drain", rest.Admin, rest.OnNodeStreamed(api.drain)),
		rest.Post("warren/nodes/{node}/revive", rest.Admin, rest.OnNode(api.revive)),
		rest.Get("warren/nodes/{node}/log", rest.Admin, rest.OnNodeStreamed(api.tailLog)),
		rest.Put("warren/leaders/{vhost}/{queue}", rest.Admin, moveLeader),
	}
}
