package admin

import (
	"cmp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func (api *API) listUsers(r *rest.Request) error {
	return writeUsers(r, api.Users.Users())
}

func writeUsers(r *rest.Request, all []auth.User) error {
	return rest.WriteList(r, view.Source[auth.User]{
		Items: all,
		Name:  func(u auth.User) string { return u.Name },
		Put:   writeUser,
	})
}

func writeUser(e *view.Encoder, u auth.User) {
	e.String("name", u.Name)
	e.String("password_hash", u.PasswordHash)
	e.String("hashing_algorithm", u.Hashing.String())
	e.Strings("tags", u.Tags)
	view.Counts(e, "limits", u.Limits)
}

// listUsersWithoutPermissions lists the users without access to any vhost.
func (api *API) listUsersWithoutPermissions(r *rest.Request) error {
	users := api.Users.Users()
	for _, p := range api.Users.Permissions() {
		users = slices.DeleteFunc(users, func(u auth.User) bool { return u.Name == p.User })
	}
	return writeUsers(r, users)
}

// findUser returns the path's user.
func (api *API) findUser(r *rest.Request) (auth.User, error) {
	if u, ok := api.Users.User(r.Param("user")); ok {
		return u, nil
	}
	return auth.User{}, rest.ErrNotFound
}

func (api *API) getUser(r *rest.Request) error {
	u, err := api.findUser(r)
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) { writeUser(e, u) })
}

func (api *API) putUser(r *rest.Request) error {
	b := r.ReadJSON()
	if b.Members["tags"] == nil {
		return cmp.Or(b.Err, rest.BadRequest("tags_not_present"))
	}
	u := auth.User{Name: r.Param("user"), Tags: stringList(b, "tags")}
	password, hasPassword := b.Members["password"]
	hash, hasHash := b.Members["password_hash"]
	switch {
	case hasPassword && hasHash && password != nil && hash != nil:
		return rest.BadRequest("both_password_and_password_hash_are_provided")
	case hasPassword && password != nil:
		if err := api.Users.CheckPassword(b.String("password", "")); err != nil {
			return rest.BadRequest("%v", err)
		}
		api.Users.SetPassword(&u, b.String("password", ""))
	default: // the user has no password
		u.PasswordHash = b.String("password_hash", "")
		algorithm := b.String("hashing_algorithm", auth.HashingOf(u.PasswordHash).String())
		var err error
		u.Hashing, err = auth.ParseHashing(algorithm)
		if err != nil {
			return rest.BadRequest("%v", err)
		}
	}
	if b.Err != nil {
		return b.Err
	}
	_, exists := api.Users.User(u.Name)
	if err := api.Users.PutUser(u); err != nil {
		return rest.BadRequest("%v", err)
	}
	switch {
	case !exists:
		r.Emit("user.created", "name", u.Name)
	case u.PasswordHash == "":
		r.Emit("user.password.cleared", "name", u.Name)
	default:
		r.Emit("user.password.changed", "name", u.Name)
	}
	r.Emit("user.tags.set", "name", u.Name, "tags", u.Tags)
	return r.Stored(!exists)
}

// stringList returns a list of strings, from an array or a string with commas.
func stringList(b *rest.Body, name string) []string {
	out := []string{}
	add := func(s string) {
		s = strings.TrimSpace(s)
		if s != "" && !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	switch v := b.Members[name].(type) {
	case nil:
	case string:
		for s := range strings.SplitSeq(v, ",") {
			add(s)
		}
	case []any:
		for _, e := range v {
			s, ok := e.(string)
			if !ok {
				b.Fail("%s holds something that is not a string", name)
			}
			add(s)
		}
	default:
		b.Fail("%s is neither an array nor a string", name)
	}
	return out
}

func deleteUser(r *rest.Request) error {
	if err := rest.CheckFound(r.Broker().Users().DeleteUser(r.Param("user"))); err != nil {
		return err
	}
	r.Emit("user.deleted", "name", r.Param("user"))
	return r.NoContent()
}

// deleteUsers deletes several users. If one of the users does not exist, no user is deleted.
func (api *API) deleteUsers(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("users")
	names := stringList(b, "users")
	if b.Err != nil {
		return b.Err
	}
	for _, n := range names {
		if _, ok := api.Users.User(n); !ok {
			return rest.BadRequest("there is no user '%s'", n)
		}
	}
	for _, n := range names {
		if _, err := r.Broker().Users().DeleteUser(n); err != nil {
			return err
		}
		r.Emit("user.deleted", "name", n)
	}
	return r.NoContent()
}

// hashPassword returns the hash of a password in the format of definitions files.
func hashPassword(r *rest.Request) error {
	return r.WriteObject(func(e *view.Encoder) { e.String("ok", auth.HashPassword(r.Param("password"))) })
}
