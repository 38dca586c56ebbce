package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"filippo.io/age"
)

// A Key encrypts backups with age. The first identity of its file encrypts, and all identities decrypt. So a new
// identity can take the place of an old identity while the old backups still exist.
type Key struct {
	identities []age.Identity
	recipient  interface {
		age.Recipient
		fmt.Stringer
	}
}

// ReadKey reads a file of identities, as age-keygen and CreateKey write it.
func ReadKey(path string) (*Key, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	k := new(Key)
	k.identities, err = age.ParseIdentities(bytes.NewReader(text))
	if err == nil {
		switch first := k.identities[0].(type) {
		case *age.X25519Identity:
			k.recipient = first.Recipient()
		case *age.HybridIdentity:
			k.recipient = first.Recipient()
		}
	}
	if k.recipient == nil { // err may quote the file
		return nil, fmt.Errorf("%s is not a key of age, such as 'mqctl create_backup_key' writes", path)
	}
	return k, nil
}

// CreateKey writes a new post-quantum key to a file, which must not exist.
func CreateKey(path string) error {
	identity, err := age.GenerateHybridIdentity()
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "# public key: %s\n%s\n", identity.Recipient(), identity)
	return errors.Join(err, file.Sync(), file.Close())
}

// public returns the public half of the identity that encrypts; "" if k is nil.
func (k *Key) public() string {
	if k == nil {
		return ""
	}
	return k.recipient.String()
}

// encrypt appends the encrypted data to buf.
func (k *Key) encrypt(buf, data []byte) ([]byte, error) {
	out := bytes.NewBuffer(buf)
	w, err := age.Encrypt(out, k.recipient)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(data)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// ErrKey is wrapped by the errors for a key that is wrong, missing or needless.
var ErrKey = errors.New("wrong key")

// keyError is an error that wraps ErrKey, without the text of ErrKey.
type keyError string

func (e keyError) Error() string { return string(e) }
func (keyError) Unwrap() error   { return ErrKey }

// The first bytes of an encrypted object, and of any other object.
const (
	ageMagic  = "age-encryption.org/"
	zstdMagic = "\x28\xb5\x2f\xfd"
)

// decrypt returns the contents of an object, for which it may use buf. k may be nil.
func (k *Key) decrypt(buf, data []byte) ([]byte, error) {
	switch {
	case k == nil && bytes.HasPrefix(data, []byte(ageMagic)):
		return nil, keyError("it is encrypted: name its key with --key-file")
	case k == nil:
		return data, nil
	case bytes.HasPrefix(data, []byte(zstdMagic)):
		return nil, keyError("it is not encrypted: leave out --key-file, or keep encrypted backups in another place")
	}
	r, err := age.Decrypt(bytes.NewReader(data), k.identities...)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, keyError("it is encrypted with another key")
	} else if err != nil {
		return nil, damaged("it cannot be decrypted")
	}
	out := bytes.NewBuffer(buf)
	out.Grow(len(data) + bytes.MinRead)
	if _, err := io.Copy(out, r); err != nil {
		return nil, damaged("it cannot be decrypted")
	}
	return out.Bytes(), nil
}
