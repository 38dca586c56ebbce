package keyfile

import (
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"hash"

	"github.com/youmark/pkcs8"
)

// The identifiers are those of RFC 8018, appendices A and B.
var (
	oidPBKDF2 = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}
	oidDESCBC = asn1.ObjectIdentifier{1, 3, 14, 3, 2, 7}

	pbes1Hashes = map[string]func() hash.Hash{ // each with DES
		"1.2.840.113549.1.5.3":  md5.New,
		"1.2.840.113549.1.5.10": sha1.New,
	}
	hmacHashes = map[string]func() hash.Hash{
		"":                    sha1.New, // the default
		"1.2.840.113549.2.7":  sha1.New,
		"1.2.840.113549.2.8":  sha256.New224,
		"1.2.840.113549.2.9":  sha256.New,
		"1.2.840.113549.2.10": sha512.New384,
		"1.2.840.113549.2.11": sha512.New,
		"1.2.840.113549.2.12": sha512.New512_224,
		"1.2.840.113549.2.13": sha512.New512_256,
	}
)

func init() {
	pkcs8.RegisterKDF(oidPBKDF2, func() pkcs8.KDFParameters { return new(pbkdf2Parameters) })
	pkcs8.RegisterCipher(oidDESCBC, func() pkcs8.Cipher { return desCBC{} })
}

// decryptPKCS8 returns the PrivateKeyInfo in an EncryptedPrivateKeyInfo. RFC 5958, 3.
func decryptPKCS8(der, password []byte) ([]byte, error) {
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if _, err := asn1.Unmarshal(der, &info); err != nil {
		return nil, err
	}
	if newHash := pbes1Hashes[info.Scheme.Algorithm.String()]; newHash != nil {
		return decryptPBES1(newHash(), info.Scheme.Parameters.FullBytes, info.Data, password)
	}
	key, err := pkcs8.ParsePKCS8PrivateKey(der, password)
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKCS8PrivateKey(key)
}

// decryptPBES1 decrypts the scheme that OpenSSL used by default up to version 1.0. RFC 8018, 6.1.2.
func decryptPBES1(h hash.Hash, parameters, data, password []byte) ([]byte, error) {
	var p struct {
		Salt       []byte
		Iterations int
	}
	if _, err := asn1.Unmarshal(parameters, &p); err != nil {
		return nil, err
	}
	h.Write(password)
	h.Write(p.Salt)
	derived := h.Sum(nil)
	for range p.Iterations - 1 {
		h.Reset()
		h.Write(derived)
		derived = h.Sum(derived[:0])
	}
	padded, err := desCBC{}.Decrypt(derived[:8], derived[8:16], data)
	if err != nil {
		return nil, err
	}
	key, err := x509.ParsePKCS8PrivateKey(padded) // ignores the padding
	if err != nil {
		return nil, x509.IncorrectPasswordError
	}
	return x509.MarshalPKCS8PrivateKey(key)
}

// pbkdf2Parameters replace the library's, which lack KeyLength and most hashes. RFC 8018, A.2.
type pbkdf2Parameters struct {
	Salt       []byte
	Iterations int
	KeyLength  int                      `asn1:"optional"`
	HMAC       pkix.AlgorithmIdentifier `asn1:"optional"`
}

func (p *pbkdf2Parameters) DeriveKey(password []byte, size int) ([]byte, error) {
	newHash := hmacHashes[p.HMAC.Algorithm.String()]
	if newHash == nil {
		return nil, fmt.Errorf("unsupported hash %s", p.HMAC.Algorithm)
	}
	return pbkdf2.Key(newHash, string(password), p.Salt, p.Iterations, size)
}

// desCBC is a pkcs8.Cipher that only decrypts.
type desCBC struct{}

func (desCBC) IVSize() int                            { return des.BlockSize }
func (desCBC) KeySize() int                           { return 8 }
func (desCBC) OID() asn1.ObjectIdentifier             { return oidDESCBC }
func (desCBC) Encrypt(_, _, _ []byte) ([]byte, error) { return nil, errors.ErrUnsupported }

func (desCBC) Decrypt(key, iv, data []byte) ([]byte, error) {
	block, err := des.NewCipher(key)
	if err != nil {
		return nil, err
	}
	if len(iv) != des.BlockSize || len(data)%des.BlockSize != 0 {
		return nil, errors.New("the encrypted data has a wrong length")
	}
	plain := make([]byte, len(data))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	return plain, nil
}
