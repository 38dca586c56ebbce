package admin

import (
	"errors"
	"net/http"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// listAccessKeys lists all keys, or those of the user in the query.
func (api *API) listAccessKeys(r *rest.Request) error {
	user := r.URL.Query().Get("user")
	return rest.WriteList(r, view.Source[auth.AccessKey]{
		Items: slices.DeleteFunc(api.Users.AccessKeys(), func(k auth.AccessKey) bool {
			return user != "" && k.User != user
		}),
		Name: func(k auth.AccessKey) string { return k.ID },
		Put: func(e *view.Encoder, k auth.AccessKey) {
			_, _, ok := api.Users.AccessKey(k.ID)
			writeAccessKey(e, k)
			e.Bool("decryptable", ok)
		},
	})
}

func writeAccessKey(e *view.Encoder, k auth.AccessKey) {
	e.String("id", k.ID)
	e.String("user", k.User)
	e.String("vhost", k.VHost)
}

// addAccessKey adds a key. Its response is the only place that shows a generated secret.
func (api *API) addAccessKey(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("user", "vhost")
	user, vhost := b.String("user", ""), b.String("vhost", "")
	wanted, given := b.String("id", ""), b.String("secret", "")
	if b.Err != nil {
		return b.Err
	}
	if _, err := r.Broker().VHost(vhost); err != nil {
		return rest.BadRequest("vhost '%s' does not exist", vhost)
	}
	id, secret, err := api.Users.AddAccessKey(user, vhost, wanted, given)
	if invalid, ok := errors.AsType[auth.InvalidKeyError](err); ok {
		return rest.BadRequest("%v", invalid)
	} else if err != nil {
		return err
	}
	r.Emit("access.key.created", "name", id, "user", user, "vhost", vhost)
	r.AuditChange("for user '" + user + "' in vhost '" + vhost + "'")
	r.SetHeader("Cache-Control", "no-store")
	r.SetStatus(http.StatusCreated)
	return r.WriteObject(func(e *view.Encoder) {
		writeAccessKey(e, auth.AccessKey{ID: id, User: user, VHost: vhost})
		if given == "" {
			e.String("secret", secret)
		}
	})
}

func (api *API) deleteAccessKey(r *rest.Request) error {
	if err := rest.CheckFound(api.Users.DeleteAccessKey(r.Param("id"))); err != nil {
		return err
	}
	r.Emit("access.key.deleted", "name", r.Param("id"))
	return r.NoContent()
}
