package mgmt

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func (r *request) users() error {
	return r.listUsers(r.srv.opt.Users.Users())
}

func (r *request) listUsers(all []auth.User) error {
	return list(r, view.Source[auth.User]{Items: all, Name: func(u auth.User) string { return u.Name }, Put: putUser})
}

func putUser(e *view.Encoder, u auth.User) {
	e.String("name", u.Name)
	e.String("password_hash", u.PasswordHash)
	e.String("hashing_algorithm", u.Hashing.String())
	e.Strings("tags", u.Tags)
	putLimits(e, "limits", u.Limits)
}

// usersWithoutPermissions lists the users without access to any vhost.
func (r *request) usersWithoutPermissions() error {
	shut := r.srv.opt.Users.Users()
	for _, p := range r.srv.opt.Users.Permissions() {
		shut = slices.DeleteFunc(shut, func(u auth.User) bool { return u.Name == p.User })
	}
	return r.listUsers(shut)
}

// userArg returns the path's user.
func (r *request) userArg() (auth.User, error) {
	if u, ok := r.srv.opt.Users.User(r.arg("user")); ok {
		return u, nil
	}
	return auth.User{}, errNotFound
}

func (r *request) oneUser() error {
	u, err := r.userArg()
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) { putUser(e, u) })
}

func (r *request) putUser() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	if b.members["tags"] == nil {
		return badRequest("tags_not_present")
	}
	u := auth.User{Name: r.arg("user"), Tags: b.words("tags")}
	password, hasPassword := b.members["password"]
	hash, hasHash := b.members["password_hash"]
	switch {
	case hasPassword && hasHash && password != nil && hash != nil:
		return badRequest("both_password_and_password_hash_are_provided")
	case hasPassword && password != nil:
		if err := r.srv.opt.Users.CheckPassword(b.string("password", "")); err != nil {
			return badRequest("%v", err)
		}
		u.PasswordHash = auth.HashPassword(b.string("password", ""))
	default: // the user has no password
		u.PasswordHash = b.string("password_hash", "")
		algorithm := b.string("hashing_algorithm", auth.HashingOf(u.PasswordHash).String())
		u.Hashing, err = auth.ParseHashing(algorithm)
		if err != nil {
			return badRequest("%v", err)
		}
	}
	if b.err != nil {
		return b.err
	}
	_, exists := r.srv.opt.Users.User(u.Name)
	if err := r.srv.opt.Users.PutUser(u); err != nil {
		return badRequest("%v", err)
	}
	switch {
	case !exists:
		r.tell("user.created", "name", u.Name)
	case u.PasswordHash == "":
		r.tell("user.password.cleared", "name", u.Name)
	default:
		r.tell("user.password.changed", "name", u.Name)
	}
	r.tell("user.tags.set", "name", u.Name, "tags", u.Tags)
	return r.put(!exists)
}

// words returns a list of strings, from an array or a string with commas.
func (b *body) words(name string) []string {
	out := []string{}
	add := func(s string) {
		s = strings.TrimSpace(s)
		if s != "" && !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	switch v := b.members[name].(type) {
	case nil:
	case string:
		for s := range strings.SplitSeq(v, ",") {
			add(s)
		}
	case []any:
		for _, e := range v {
			s, ok := e.(string)
			if !ok {
				b.fail("%s holds something that is not a string", name)
			}
			add(s)
		}
	default:
		b.fail("%s is neither an array nor a string", name)
	}
	return out
}

func (r *request) deleteUser() error {
	if err := gone(r.srv.opt.Broker.Users().DeleteUser(r.arg("user"))); err != nil {
		return err
	}
	r.tell("user.deleted", "name", r.arg("user"))
	return r.done()
}

// deleteUsers deletes several users. If one of them does not exist it deletes none.
func (r *request) deleteUsers() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("users")
	names := b.words("users")
	if b.err != nil {
		return b.err
	}
	for _, n := range names {
		if _, ok := r.srv.opt.Users.User(n); !ok {
			return badRequest("there is no user '%s'", n)
		}
	}
	for _, n := range names {
		if _, err := r.srv.opt.Broker.Users().DeleteUser(n); err != nil {
			return err
		}
		r.tell("user.deleted", "name", n)
	}
	return r.done()
}

// hashPassword returns the hash of a password in the format of definitions files.
func (r *request) hashPassword() error {
	return r.object(func(e *view.Encoder) { e.String("ok", auth.HashPassword(r.arg("password"))) })
}
