package node

import (
	"reflect"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
)

// updateUsers applies changes of the configured users to the broker. It creates new users, and updates passwords, tags,
// and permissions in all matching vhosts. Users that were removed from the settings stay as they are. Changes by
// operators also stay, unless the same setting has changed.
func (n *Node) updateUsers(was, is *config.Config) {
	users := n.broker.Users()
	users.SetLoopbackUsers(is.LoopbackUsers)
	users.SetCredentials(is.Credentials)
	users.Keyring().Reload(is.Cluster)
	n.reencryptAccessKeys()
	if _, exists := users.User(is.DefaultUser); exists && is.DefaultUser == was.DefaultUser {
		now := config.DefaultUser{Name: is.DefaultUser, Password: is.DefaultPass}
		err := n.putUser(now, &config.DefaultUser{Password: was.DefaultPass})
		if err != nil {
			n.log.Error("default user's password not changed", "error", err)
		}
	}
	for _, u := range is.DefaultUsers {
		var old *config.DefaultUser
		same := func(o config.DefaultUser) bool { return o.Name == u.Name }
		if i := slices.IndexFunc(was.DefaultUsers, same); i >= 0 {
			old = &was.DefaultUsers[i]
			if reflect.DeepEqual(*old, u) {
				continue
			}
		}
		err := n.putUser(u, old)
		if err == nil {
			err = n.setPermissions(u, old)
		}
		if err != nil {
			n.log.Error("configured user not updated", "user", u.Name, "error", err)
		}
	}
}

// reencryptAccessKeys makes the access keys follow the node's secrets. A failure must not keep the node from starting.
func (n *Node) reencryptAccessKeys() {
	if err := n.broker.Users().ReencryptAccessKeys(); err != nil {
		n.log.Error("access keys not encrypted with the cluster's present secrets: reload again", "error", err)
	}
}

// putBackupUser creates the user of warren.backup_password, or resets it. Unlike the other configured users it is also
// added to a broker that has run before, because backups are often set up later. A refused password must not keep the
// node from starting.
func (n *Node) putBackupUser() {
	users, password, tags := n.broker.Users(), n.cfg.BackupPassword, []string{config.BackupUser}
	u, exists := users.User(config.BackupUser)
	if password == "" || exists && u.HasPassword(password) && slices.Equal(u.Tags, tags) {
		return
	}
	err := n.putUser(config.DefaultUser{Name: config.BackupUser, Password: password, Tags: tags}, &config.DefaultUser{})
	if err != nil {
		n.log.Error("the user for backups is not updated", "setting", "warren.backup_password", "error", err)
	}
}

// putUser creates a user or, if it exists, applies the differences between old and u.
func (n *Node) putUser(u config.DefaultUser, old *config.DefaultUser) error {
	users := n.broker.Users()
	_, exists := users.User(u.Name)
	newPassword := old != nil && old.Password != u.Password
	newTags := old != nil && !slices.Equal(old.Tags, u.Tags)
	if exists && !newPassword && !newTags {
		return nil
	}
	fresh := auth.User{Name: u.Name, Tags: u.Tags}
	if u.Password != "" {
		if err := users.CheckPassword(u.Password); err != nil {
			return err
		}
		users.SetPassword(&fresh, u.Password)
	}
	if !exists {
		return users.PutUser(fresh)
	}
	return users.ChangeUser(u.Name, func(c *auth.User) {
		if newPassword {
			c.PasswordHash, c.Hashing, c.SCRAMKeys = fresh.PasswordHash, fresh.Hashing, fresh.SCRAMKeys
		}
		if newTags {
			c.Tags = u.Tags
		}
	})
}

// setPermissions sets u's permissions in the matching vhosts, if they differ from old's.
func (n *Node) setPermissions(u config.DefaultUser, old *config.DefaultUser) error {
	if old != nil && old.Permissions == u.Permissions && old.VhostPattern == u.VhostPattern {
		return nil
	}
	for _, v := range n.broker.VHosts() {
		if !n.vhostFits(u.VhostPattern, v.Name) {
			continue
		}
		p := auth.Permission{Configure: u.Permissions.Configure, Write: u.Permissions.Write, Read: u.Permissions.Read}
		if err := n.broker.Users().SetPermission(u.Name, v.Name, p); err != nil {
			return err
		}
	}
	return nil
}
