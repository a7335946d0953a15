// The driver of the Go client. ../drivers.py describes it, and ../python_driver.py is its reference.
package main

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"sync"
	"time"

	tl "twinledger.example/twinledger"
)

type object = map[string]any

// A request has the arguments of all calls.
type request struct {
	ID, Client                                 int
	Call, Profile, Key, Kind                   string
	Twin, Name, Target, Model, Prefix, After   string
	Transaction, Error                         string
	Names, Delete, Operations                  []string
	Signer                                     bool
	Receiver, Note, Reservation                string
	Rules                                      []string
	Number, Seen                               uint64
	WithParts                                  *bool `json:"with_parts"`
	KeepsCustody                               bool  `json:"keeps_custody"`
	GrantsWrites                               bool  `json:"grants_writes"`
	Count, Window, Twins, Size                 int
	Set, Desired, Increment, Properties, Value value
	Samples                                    value
	ObservedAt                                 value   `json:"observed_at"`
	ExpectedVersion                            *uint64 `json:"expected_version"`
	Public                                     bool
	AllowImplausible                           bool    `json:"allow_implausible"`
	AfterVersion                               uint64  `json:"after_version"`
	TimeoutSeconds                             float64 `json:"timeout_seconds"`
	LifetimeSeconds                            float64 `json:"lifetime_seconds"`
	WithinSeconds                              float64 `json:"within_seconds"`
}

var clients, transactions sync.Map

func main() {
	var printing sync.Mutex
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var r request
		if err := input.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		go func() {
			result, err := run(r)
			answer := object{"id": r.ID, "result": result}
			if err != nil {
				answer = object{"id": r.ID, "error": errorJSON(err)}
			}
			printing.Lock()
			defer printing.Unlock()
			if err := output.Encode(answer); err != nil {
				log.Fatal(err)
			}
		}()
	}
}

func run(r request) (any, error) {
	switch r.Call {
	case "connect":
		return r.ID, connect(r)
	case "escape":
		return mapped(r.Names, func(name string) any { return escaped(r.Kind, name) }), nil
	}
	ctx := context.Background()
	if r.TimeoutSeconds > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, duration(r.TimeoutSeconds))
		defer cancel()
	}
	c, _ := clients.Load(r.Client)
	result, err := calls[r.Call](ctx, c.(*client), r)
	if failure, ok := errors.AsType[*tl.Error](err); ok && failure.Transaction != nil {
		transactions.Store(failure.Transaction.ID().String(), failure.Transaction)
	}
	return result, err
}

// A remoteKey stands for a key that is kept elsewhere.
type remoteKey struct{ crypto.Signer }

func connect(r request) (err error) {
	config := tl.Config{Profile: r.Profile, Key: r.Key, Timeout: duration(r.TimeoutSeconds)}
	config.AllowImplausible = r.AllowImplausible
	if r.Signer {
		var file map[string]any
		if err := json.Unmarshal(tl.Must(os.ReadFile(r.Key)), &file); err != nil {
			return err
		}
		key := ed25519.NewKeyFromSeed(tl.Must(hex.DecodeString(file["private_key"].(string))))
		config.Key, config.Identity = "", tl.Must(tl.NewIdentity(file["name"].(string), remoteKey{key}))
	}
	ledger, err := tl.Connect(context.Background(), config)
	clients.Store(r.ID, &client{Ledger: ledger})
	return err
}

func escaped(kind, name string) any {
	escape, unescape := tl.EscapeTwinID, tl.TwinName
	switch kind {
	case "path":
		escape, unescape = tl.EscapePath, tl.PathName
	case "relationship":
		escape, unescape = tl.EscapeRelationship, tl.RelationshipName
	}
	text, err := escape(name)
	if err != nil {
		return []any{errorJSON(err)["code"]}
	}
	return []string{text, unescape(text)}
}

func errorJSON(err error) object {
	failure, ok := errors.AsType[*tl.Error](err)
	if !ok {
		return object{"type": "error", "code": "", "message": err.Error()}
	}
	content := object{"type": "LedgerError", "code": failure.Code, "message": err.Error(), "fields": failure.Fields}
	switch {
	case errors.Is(err, tl.ErrOutcomeUnknown) && failure.Transaction != nil:
		content["type"], content["transaction"] = "OutcomeUnknown", failure.Transaction.ID().String()
	case failure.Receipt != nil:
		content["type"], content["height"] = "Rejected", failure.Receipt.Height
	case errors.Is(err, tl.ErrExpired):
		content["type"] = "Expired"
	}
	return content
}

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

func mapped[From, To any](items []From, convert func(From) To) []To {
	converted := make([]To, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}
