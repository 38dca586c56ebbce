package node

import (
	"log/slog"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/auth/httpauth"
	"github.com/warrenmq/warren/internal/auth/ldap"
	"github.com/warrenmq/warren/internal/auth/oauth"
	"github.com/warrenmq/warren/internal/config"
)

// openUsers returns a store without users, with the back ends that the settings name. The caller must close it.
func openUsers(cfg *config.Config, log *slog.Logger) (*auth.Store, error) {
	users, b := auth.New(cfg), &cfg.Backends
	err := users.OpenBackends(b, log, func(name string, p *auth.Providers) (auth.Backend, error) {
		switch name {
		case config.BackendLDAP:
			return ldap.Open(b.LDAP, p)
		case config.BackendHTTP:
			return httpauth.Open(b.HTTP, p)
		}
		return oauth.Open(b.OAuth, p)
	})
	if err != nil {
		users.Close()
		return nil, err
	}
	return users, nil
}

// CheckBackends returns the error with which a start would fail because of the back ends' keys and certificates. It
// does not contact any server.
func CheckBackends(cfg *config.Config) error {
	users, err := openUsers(cfg, slog.New(slog.DiscardHandler))
	if err == nil {
		users.Close()
	}
	return err
}

// signOnClients returns the web pages' clients for single sign-on, nil if that is off.
func signOnClients(cfg *config.Config, users *auth.Store) (clients []*oauth.Client) {
	for _, c := range cfg.SignOnClients() {
		clients = append(clients, users.Backend(config.BackendOAuth).(*oauth.Backend).Client(c))
	}
	return clients
}
