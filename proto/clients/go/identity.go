package twinledger

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/nacl/secretbox"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// An Identity is a named Ed25519 key that signs for a member.
type Identity struct {
	name      string
	publicKey ed25519.PublicKey
	// sign is a closure, so that printing an Identity cannot print its key.
	sign func(message []byte) ([]byte, error)
}

var isIdentityName = whole(`[\w.-]{1,64}/[\w.-]{1,64}`)

// NewIdentity returns the identity "member/name" with an ed25519.PrivateKey or any other signer of
// Ed25519. The signer gets whole messages, one at a time, and a context cannot interrupt it.
func NewIdentity(name string, signer crypto.Signer) (*Identity, error) {
	if !isIdentityName(name) {
		return nil, errorf(ErrBadIdentity, "%+.40q", name)
	}
	key, isLocal := signer.(ed25519.PrivateKey)
	if signer == nil || isLocal && len(key) != ed25519.PrivateKeySize {
		return nil, errorf(ErrKeyUnsuitable, "%s has no key; for a seed, use ed25519.NewKeyFromSeed", name)
	}
	publicKey, _ := signer.Public().(ed25519.PublicKey)
	if len(publicKey) != ed25519.PublicKeySize {
		return nil, errorf(ErrKeyUnsuitable, "the key of %s is a %T, not an ed25519.PublicKey", name, signer.Public())
	}
	var mu sync.Mutex
	return &Identity{name, publicKey, func(message []byte) ([]byte, error) {
		if isLocal {
			return ed25519.Sign(key, message), nil
		}
		mu.Lock()
		defer mu.Unlock()
		signature, err := signer.Sign(rand.Reader, message, crypto.Hash(0))
		if err == nil && ed25519.Verify(publicKey, message, signature) {
			return signature, nil
		}
		// The signer's error is left out of the text, because it may hold a PIN.
		detail := "the signer of " + name + " gave no valid signature; errors.Unwrap returns its own error"
		return nil, &Error{Code: ErrKeyUnavailable, Detail: detail, cause: err, verdict: refused, final: true}
	}}, nil
}

// Name returns the full name, "member/name".
func (i *Identity) Name() string { return i.name }

// PublicKey returns the key that the ledger registers.
func (i *Identity) PublicKey() ed25519.PublicKey { return bytes.Clone(i.publicKey) }

type keyFile struct {
	Purpose, Name, Location string
	Operations, Memory      uint32
	Salt                    hexBytes
	PublicKey               hexBytes `json:"public_key"`
	PrivateKey              hexBytes `json:"private_key"`
	SealedKey               hexBytes `json:"sealed_key"`
}

type hexBytes []byte

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.DecodeString(string(text))
	return err
}

// LoadIdentity reads a key file, and refuses one that other users can read. Without a passphrase, a
// sealed file is opened with TWINLEDGER_PASSPHRASE or the file that TWINLEDGER_PASSPHRASE_FILE names.
func LoadIdentity(path string, passphrase []byte) (*Identity, error) {
	text, exposure, err := readText(path, 1<<16)
	if err != nil {
		return nil, err
	}
	file, err := parseKeyFile(text)
	switch {
	case file.Location != "":
		return nil, errorf(ErrKeyUnsuitable, "%s refers to ssh-agent or a token; use NewIdentity instead", path)
	case exposure != nil:
		return nil, exposure
	case err != nil:
		return nil, errorf(ErrConfigInvalid, "%s is not a key file: %w", path, err)
	case file.Purpose != "identity":
		return nil, errorf(ErrConfigInvalid, "key file %s: it is a key for %q, not for identity", path, file.Purpose)
	case file.SealedKey != nil:
		if file.PrivateKey, err = file.unseal(path, passphrase); err != nil {
			return nil, err
		}
	}
	if len(file.PrivateKey) != ed25519.SeedSize || !isIdentityName(file.Name) {
		return nil, errorf(ErrConfigInvalid, "key file %s: it needs a name member/name, and a key of 32 bytes", path)
	}
	key := ed25519.NewKeyFromSeed(file.PrivateKey)
	if !bytes.Equal(key[ed25519.SeedSize:], file.PublicKey) {
		return nil, errorf(ErrConfigInvalid, "key file %s: its public key is not that of its private key", path)
	}
	return NewIdentity(file.Name, key)
}

func parseKeyFile(text string) (file keyFile, err error) {
	var keys map[string]any
	if err := json.Unmarshal([]byte(text), &keys); err != nil {
		return file, err
	}
	for key := range keys {
		if !isLowerCase(key) {
			return file, fmt.Errorf("unknown field %.20q", key)
		}
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err = decoder.Decode(&file); err == nil && (file.PrivateKey == nil) == (file.SealedKey == nil) {
		err = errors.New("it needs either private_key or sealed_key")
	}
	return file, err
}

func (f keyFile) unseal(path string, passphrase []byte) ([]byte, error) {
	// A file that somebody else wrote must not make us spend minutes or all memory.
	isAffordable := f.Operations >= 1 && f.Operations <= 16 && f.Memory >= 8192 && f.Memory <= 1<<30
	if !isAffordable || len(f.Salt) != 16 || len(f.SealedKey) < 24 {
		return nil, errorf(ErrConfigInvalid, "key file %s: its seal is damaged, or costs too much", path)
	}
	if len(passphrase) == 0 {
		passphrase = []byte(os.Getenv("TWINLEDGER_PASSPHRASE"))
	}
	if name := os.Getenv("TWINLEDGER_PASSPHRASE_FILE"); len(passphrase) == 0 && name != "" {
		text, exposure, err := readText(name, 1<<16)
		if err != nil {
			return nil, err
		} else if exposure != nil {
			return nil, exposure
		}
		passphrase = []byte(text)
	}
	if len(passphrase) == 0 {
		return nil, errorf(ErrKeyLocked, "%s", path)
	}
	key := [32]byte(argon2.IDKey(passphrase, f.Salt, f.Operations, f.Memory/1024, 1, 32))
	seed, ok := secretbox.Open(nil, f.SealedKey[24:], (*[24]byte)(f.SealedKey), &key)
	if !ok {
		return nil, errorf(ErrKeyLocked, "%s: wrong passphrase", path)
	}
	return seed, nil
}

// readText reads a file without what editors add: a byte-order mark, CRLF, and blank lines at the end.
// The exposure is set if other users can read the file.
func readText(path string, bytesMax int64) (text string, exposure, err error) {
	file, err := os.Open(path)
	if err != nil {
		return "", nil, errorf(ErrConfigInvalid, "%w", err)
	}
	defer file.Close()
	raw, err := io.ReadAll(transform.NewReader(io.LimitReader(file, bytesMax), unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return "", nil, errorf(ErrConfigInvalid, "%w", err)
	}
	if info, err := file.Stat(); err != nil {
		return "", nil, errorf(ErrConfigInvalid, "%w", err)
	} else if isExposed(info) {
		exposure = errorf(ErrKeyExposed, "the mode of %s is %04o", path, uint32(info.Mode().Perm()))
	}
	text = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n").Replace(string(raw))
	end := len(strings.TrimRight(text, " \t\n\v\f"))
	spaces, _, _ := strings.Cut(text[end:], "\n") // they may be part of a passphrase
	return text[:end] + spaces, exposure, nil
}
