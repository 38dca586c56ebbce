package mgmt

import (
	"encoding/json"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// exportDefinitions returns a definitions file, for the path's vhost or for the whole broker. With download=NAME
// browsers save it under that name.
func (r *request) exportDefinitions() error {
	var doc *definitions.Document
	switch {
	case r.path.arg("vhost") < 0:
		doc = r.srv.opt.Broker.Export()
	case r.vhost == nil:
		return errNotFound
	default:
		doc = r.vhost.Export()
	}
	b, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	if name := r.URL.Query().Get("download"); name != "" {
		disposition := mime.FormatMediaType("attachment", map[string]string{"filename": name})
		r.out.Header().Set("Content-Disposition", disposition)
	}
	a := r.answer()
	defer a.close()
	_, err = a.Write(b)
	return ignoreGone(err)
}

// leftOut is the header for the number of entries that an import has left out. The status must be 204 without a body,
// because RabbitMQ's clients expect it.
const leftOut = "Warren-Left-Out"

// importDefinitions imports a definitions file. It leaves out invalid entries, or with strict refuses the whole file.
// With report the answer lists the errors. With dry_run nothing is imported: see tryDefinitions.
func (r *request) importDefinitions() error {
	file, err := r.file()
	if err != nil {
		return err
	}
	doc, err := definitions.Parse(file)
	if err != nil {
		return badRequest("%v", err)
	}
	query := r.URL.Query()
	all, strict := r.path.arg("vhost") < 0, query.Get("strict") == "true"
	var wrong []error
	switch dry := query.Get("dry_run"); {
	case !all && r.vhost == nil:
		return errNotFound
	case dry != "" && dry != "false" && dry != "true" && dry != "diff":
		return badRequest("dry_run is none of true, diff and false")
	case dry == "true" || dry == "diff":
		return r.tryDefinitions(doc, all, strict, dry == "diff")
	case all:
		wrong, err = r.srv.opt.Broker.Import(doc, r.user.UserName, strict)
	default:
		wrong, err = r.vhost.Import(doc, r.user.UserName, strict)
	}
	if refused := new(definitions.Error); errors.As(err, &refused) {
		return badRequest("%v", err)
	}
	if err != nil {
		return err
	}
	return r.imported(wrong)
}

// imported answers an import that has left out invalid entries.
func (r *request) imported(wrong []error) error {
	if r.URL.Query().Get("report") == "true" {
		return r.object(func(e *view.Encoder) { putRefused(e, wrong) })
	}
	if len(wrong) > 0 {
		r.out.Header().Set(leftOut, strconv.Itoa(len(wrong)))
	}
	return r.done()
}

// putRefused writes the number of invalid entries, and their errors.
func putRefused(e *view.Encoder, wrong []error) {
	e.Int("refused", int64(len(wrong)))
	if e.Array("reasons") {
		for _, err := range wrong[:min(len(wrong), reviewMax)] {
			e.String("", err.Error())
		}
		e.End()
	}
}

// tryDefinitions returns the answer that an import of doc would get. With diff it returns the changes.
func (r *request) tryDefinitions(doc *definitions.Document, all, strict, diff bool) error {
	try := r.srv.opt.Broker.Review
	if !all {
		try = r.vhost.Review
	}
	found, err := try(doc, r.user.UserName)
	switch {
	case err != nil:
		return err
	case diff:
		return r.object(func(e *view.Encoder) { putReview(e, found) })
	case strict && len(found.Refused) > 0:
		return badRequest("%v", found.Refused[0])
	}
	return r.imported(found.Refused)
}

const reviewMax = 500 // maximum number of entries of each kind to list; all are counted

func putReview(e *view.Encoder, found *broker.Review) {
	putRefused(e, found.Refused)
	lists := []struct {
		name string
		all  []broker.Difference
	}{{"changed", found.Changed}, {"kept", found.Kept}, {"new", found.New}}
	for _, l := range lists {
		e.Int(l.name, int64(len(l.all)))
	}
	if !e.Array("items") {
		return
	}
	for _, l := range lists {
		for _, d := range l.all[:min(len(l.all), reviewMax)] {
			e.Object("")
			e.String("change", l.name)
			e.String("kind", d.Kind)
			putText(e, "vhost", d.VHost)
			e.String("name", d.Name)
			if e.Array("members") {
				for _, m := range d.Members {
					e.Object("")
					e.String("name", m.Name)
					e.Value("from", m.From)
					e.Value("to", m.To)
					e.End()
				}
				e.End()
			}
			e.End()
		}
	}
	e.End()
}

// file returns the uploaded file: the body, or the part called file of a form, which browsers and curl -F send.
func (r *request) file() ([]byte, error) {
	limit := r.srv.opt.API.MaxBody
	kind, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || !strings.HasPrefix(kind, "multipart/") {
		return r.read(limit)
	}
	form := multipart.NewReader(http.MaxBytesReader(r.out, r.Body, limit), params["boundary"])
	for {
		part, err := form.NextPart()
		if errors.Is(err, io.EOF) {
			return nil, badRequest("the form has no part called file")
		}
		if err != nil {
			return nil, unread(err)
		}
		if part.FormName() == "file" {
			b, err := io.ReadAll(part)
			return b, unread(err)
		}
	}
}
