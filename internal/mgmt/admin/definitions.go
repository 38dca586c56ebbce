package admin

import (
	"encoding/json"
	"errors"
	"mime"
	"strconv"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// exportDefinitions returns a definitions file, for the path's vhost or for the whole broker. With download=NAME
// browsers save the file as NAME.
func exportDefinitions(r *rest.Request) error {
	var doc *definitions.Document
	switch {
	case !r.HasParam("vhost"):
		doc = transfer.Export(r.Broker())
	case r.VHost == nil:
		return rest.ErrNotFound
	default:
		doc = transfer.ExportVHost(r.VHost)
	}
	b, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	if name := r.URL.Query().Get("download"); name != "" {
		disposition := mime.FormatMediaType("attachment", map[string]string{"filename": name})
		r.SetHeader("Content-Disposition", disposition)
	}
	return r.WriteJSON(b)
}

// leftOutHeader is the header for the number of entries that an import has left out. The status must be 204 without a
// body, because RabbitMQ's clients expect that status.
const leftOutHeader = "Warren-Left-Out"

// importDefinitions imports a definitions file. Invalid entries are left out. With strict an invalid entry refuses the
// whole file. With report the response lists the errors. With dry_run nothing is imported: see dryRunImport.
func importDefinitions(r *rest.Request) error {
	file, err := r.ReadUpload()
	if err != nil {
		return err
	}
	doc, err := definitions.Parse(file)
	if err != nil {
		return rest.BadRequest("%v", err)
	}
	query := r.URL.Query()
	strict := query.Get("strict") == "true"
	var invalid []error
	switch dry := query.Get("dry_run"); {
	case r.HasParam("vhost") && r.VHost == nil:
		return rest.ErrNotFound
	case dry != "" && dry != "false" && dry != "true" && dry != "diff":
		return rest.BadRequest("dry_run is none of true, diff and false")
	case dry == "true" || dry == "diff":
		return dryRunImport(r, doc, strict, dry == "diff")
	default:
		invalid, err = transfer.ImportInto(r.Broker(), r.VHost, doc, r.User.UserName, strict)
	}
	if refused := new(definitions.Error); errors.As(err, &refused) {
		return rest.BadRequest("%v", err)
	}
	if err != nil {
		return err
	}
	return writeImportResult(r, invalid)
}

// writeImportResult answers an import that has left out invalid entries.
func writeImportResult(r *rest.Request, invalid []error) error {
	if r.URL.Query().Get("report") == "true" {
		return r.WriteObject(func(e *view.Encoder) { writeRefused(e, invalid) })
	}
	if len(invalid) > 0 {
		r.SetHeader(leftOutHeader, strconv.Itoa(len(invalid)))
	}
	return r.NoContent()
}

// writeRefused writes the number of invalid entries, and their errors.
func writeRefused(e *view.Encoder, invalid []error) {
	e.Int("refused", int64(len(invalid)))
	if e.Array("reasons") {
		for _, err := range invalid[:min(len(invalid), diffMax)] {
			e.String("", err.Error())
		}
		e.End()
	}
}

// dryRunImport returns the response that an import of doc would get. With diff the response lists the changes.
func dryRunImport(r *rest.Request, doc *definitions.Document, strict, diff bool) error {
	found, err := transfer.ReviewImport(r.Broker(), r.VHost, doc, r.User.UserName)
	switch {
	case err != nil:
		return err
	case diff:
		return r.WriteObject(func(e *view.Encoder) { writeDiff(e, found) })
	case strict && len(found.Refused) > 0:
		return rest.BadRequest("%v", found.Refused[0])
	}
	return writeImportResult(r, found.Refused)
}

const diffMax = 500 // maximum number of entries of each kind to list; all are counted

func writeDiff(e *view.Encoder, found *transfer.Review) {
	writeRefused(e, found.Refused)
	lists := []struct {
		name string
		all  []transfer.Difference
	}{{"changed", found.Changed}, {"kept", found.Conflicting}, {"new", found.New}}
	for _, l := range lists {
		e.Int(l.name, int64(len(l.all)))
	}
	if !e.Array("items") {
		return
	}
	for _, l := range lists {
		for _, d := range l.all[:min(len(l.all), diffMax)] {
			e.Object("")
			e.String("change", l.name)
			e.String("kind", d.Kind)
			e.StringOrNull("vhost", d.VHost)
			e.String("name", d.Name)
			for _, m := range view.Objects(e, "members", d.Members) {
				e.String("name", m.Name)
				e.Value("from", m.From)
				e.Value("to", m.To)
			}
			e.End()
		}
	}
	e.End()
}
