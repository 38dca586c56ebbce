package backups

import (
	"encoding/json"
	"io"
	"net/http"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// getContents responds with the wire.Contents.
func (api *API) getContents(r *rest.Request) error {
	doc, logs, err := transfer.BackupContents(r.Broker())
	if err != nil {
		return err
	}
	for i := range logs {
		logs[i].Owner = mapNames(logs[i].Owner, definitions.Escape)
		logs[i].Node = r.Node()
		if c := r.Cluster(); c != nil {
			logs[i].Node = c.Leader(logs[i].Number)
		}
	}
	contents := wire.Contents{Version: api.WarrenVersion, Cluster: r.Broker().ClusterName(), Logs: logs}
	contents.ClusterVersion = r.Broker().Gate().State().Finalized
	id, _ := r.Broker().GlobalParameter(broker.ClusterIDName)
	contents.ClusterID, _ = id.(string)
	contents.Definitions, err = json.Marshal(doc.MapStrings(definitions.Escape))
	if err != nil {
		return err
	}
	return r.WriteValue(contents)
}

// takeStep takes a list of the numbers of logs, and responds with a wire.State for each.
func takeStep(r *rest.Request) error {
	var logs []uint64
	if err := readJSON(r, &logs); err != nil {
		return err
	}
	states, err := transfer.BackupStep(r.Broker(), r.Param("id"), r.Param("step"), logs)
	if err != nil {
		return err
	}
	return r.WriteValue(states)
}

// readRecords takes a wire.Read, and responds with records. After a late failure the records lack their end marker.
func readRecords(r *rest.Request) error {
	var read wire.Read
	if err := readJSON(r, &read); err != nil {
		return err
	}
	begun := false
	err := transfer.ReadBackup(r.Broker(), r.Param("id"), read, func() io.Writer {
		begun = true
		return r.RawBody("application/octet-stream")
	})
	if err != nil && !begun {
		return rest.NewError(http.StatusServiceUnavailable, "unavailable", rest.AsError(err).Reason)
	}
	return nil
}

func renewBackup(r *rest.Request) error {
	transfer.RenewBackup(r.Broker(), r.Param("id"))
	return r.NoContent()
}

func endBackup(r *rest.Request) error {
	transfer.EndBackup(r.Broker(), r.Param("id"))
	return r.NoContent()
}

func recordBackup(r *rest.Request) error { return r.NoContentUnless(transfer.RecordBackup(r.Broker())) }
