package oauth

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
)

// A discovery is an attempt to learn the name that an issuer gives itself.
type discovery struct {
	ended time.Time
	err   error
}

// checkName returns an error unless iss names this issuer: by its address in the settings, or by the name in its
// metadata. Every iss passes if the settings have no issuer. The token's signature must have been verified, because
// checkName may ask the issuer.
func (i *issuer) checkName(ctx context.Context, iss string) error {
	if i.cfg.Issuer == "" || i.isCalled(iss) {
		return nil
	}
	// With jwks_url or signing_keys, the keys have come without the metadata.
	err := i.discoverName(ctx)
	if i.isCalled(iss) {
		return nil
	}
	wrong := fmt.Errorf("the token's iss is %s, not '%s'", quoted(iss), i.cfg.Issuer)
	if err != nil {
		return fmt.Errorf("%w, and the issuer's own name is not available: %w", wrong, err)
	}
	return wrong
}

func (i *issuer) isCalled(iss string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return sameIssuer(iss, i.cfg.Issuer) || sameIssuer(iss, i.name)
}

// discoverName downloads the issuer's name. Within downloadGap it repeats the last result instead.
func (i *issuer) discoverName(ctx context.Context) error {
	result := i.discoveries.DoChan("", func() (any, error) { // ends after requestTimeout at the latest
		i.mu.Lock()
		last := i.discovery
		i.mu.Unlock()
		if time.Since(last.ended) < downloadGap {
			return nil, last.err
		}
		m, err := i.describe(i.life, metadataURL(i.cfg.Issuer))
		i.mu.Lock()
		defer i.mu.Unlock()
		i.discovery = discovery{time.Now(), err}
		if err == nil {
			i.name = m.Issuer
		}
		return nil, err
	})
	select {
	case r := <-result:
		return r.Err
	case <-ctx.Done():
		return auth.ErrTimeout
	}
}

// sameIssuer reports whether a token's iss stands for the issuer called name.
func sameIssuer(iss, name string) bool {
	iss, name = strings.TrimSuffix(iss, "/"), strings.TrimSuffix(name, "/")
	return iss != "" && (iss == name || sameEntraTenant(iss, name) || sameEntraTenant(name, iss))
}

// A tenant of Microsoft Entra ID has one name for each version of its tokens. The registration of the audience decides
// the version, whichever address the client has asked. All tenants share their keys, so only the tenant's ID in the
// name keeps the tokens of other tenants out.
var (
	entraVersion1 = regexp.MustCompile(`^https://sts\.(?:windows\.net|chinacloudapi\.cn)/([^/]+)$`)
	entraVersion2 = regexp.MustCompile(`^https://[^/]+/([^/]+)/v2\.0$`) // the host differs between national clouds
)

func sameEntraTenant(version1, version2 string) bool {
	one, two := entraVersion1.FindStringSubmatch(version1), entraVersion2.FindStringSubmatch(version2)
	return one != nil && two != nil && one[1] == two[1]
}
