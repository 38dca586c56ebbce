package broker_test

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/commit"
	"github.com/warrenmq/warren/internal/broker/losses"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/definitions"
)

func init() {
	broker.CommitFunc, broker.PropagateFunc = commit.Atomically, losses.Propagate
	broker.ImportFunc = transfer.Import
	broker.ImportIntoFunc = func(v *broker.VHost, doc *definitions.Document, by string, strict bool) ([]error, error) {
		return transfer.ImportInto(v.Broker(), v, doc, by, strict)
	}
	broker.ExportFunc, broker.ExportVHostFunc = transfer.Export, transfer.ExportVHost
	broker.RefusedFunc = func(b *broker.Broker, doc *definitions.Document) ([]error, error) {
		r, err := transfer.ReviewImport(b, nil, doc, "u")
		if err != nil {
			return nil, err
		}
		return r.Refused, nil
	}
}
