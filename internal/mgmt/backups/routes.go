// Package backups has the calls of the management API with which mqctl backs a broker up, and restores it. The client
// is package internal/mqctl/backup, which decides the order of the calls. Package internal/broker/transfer/wire has
// their JSON. internal/mgmt serves the Routes.
//
// Each call can arrive at any node, as behind a load balancer. A call about logs names the node that has these logs.
package backups

import (
	"encoding/json"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// An API has what the handlers need besides the request.
type API struct {
	WarrenVersion string
	Mergers       map[string]transfer.Merger // of the protocols, by the kind of log
}

// Routes returns the calls of this package.
func (api *API) Routes() []rest.Route {
	const often = rest.Unaudited // these calls change no definition, and their number grows with the messages
	onNode := rest.OnNodeStreamed
	return []rest.Route{
		rest.Get("warren/backups/contents", rest.Backup, api.getContents, rest.Large, rest.Audited),
		rest.Post("warren/backups/last-success", rest.Backup, recordBackup),
		rest.Post("warren/backups/{id}/nodes/{node}/steps/{step}", rest.Backup, onNode(takeStep), often),
		rest.Post("warren/backups/{id}/nodes/{node}/read", rest.Backup, onNode(readRecords), rest.Large, often),
		rest.Post("warren/backups/{id}/renew", rest.Backup, rest.OnAllNodes(renewBackup), often),
		rest.Delete("warren/backups/{id}", rest.Backup, rest.OnAllNodes(endBackup)),

		rest.Post("warren/restores", rest.Admin, beginRestore, rest.Large),
		rest.Post("warren/restores/{id}/nodes/{node}/logs/{log}", rest.Admin, onNode(uploadRecords), rest.Large, often),
		rest.Post("warren/restores/{id}/nodes/{node}/seal", rest.Admin, onNode(sealUploads), often),
		rest.Post("warren/restores/{id}/nodes/{node}/merge", rest.Admin, onNode(api.mergeUpload), rest.Large),
		rest.Post("warren/restores/{id}/renew", rest.Admin, rest.OnAllNodes(renewRestore), often),
		rest.Post("warren/restores/{id}/commit", rest.Admin, commitRestore, rest.Large),
		rest.Post("warren/restores/sync", rest.Admin, syncRestored, often),
		rest.Delete("warren/restores/{id}", rest.Admin, cancelRestore),
	}
}

// readJSON decodes a request's body. The body grows with the number of queues, so it has no tighter limit than a body
// between nodes.
func readJSON(r *rest.Request, into any) error {
	raw, err := r.ReadBody(rest.MaxPeerBody)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return rest.BadRequest("the body is not valid: %v", err)
	}
	return nil
}

// mapNames applies definitions.Escape or definitions.Unescape to an owner.
func mapNames(o wire.Owner, f func(string) string) wire.Owner {
	return wire.Owner{VHost: f(o.VHost), Kind: o.Kind, Name: f(o.Name)}
}
