package twinledger

import (
	"testing"
	"time"
)

func TestUnsetClocksAndImpossibleDegreesAreRefusedUnlessTheyAreMeant(t *testing.T) {
	now := time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC)
	for code, operations := range map[Code][]Operation{
		ErrBadSampleTime: {
			Record{Twin: "a", Samples: map[string][]Sample{"flow": {{time.Unix(0, 0), 1.5}}}},
			Update{Twin: "a", Set: Values{"on": true}, ObservedAt: time.UnixMicro(1_772_352_000)},
		},
		ErrBadValue: {
			Update{Twin: "a", Set: Values{"site/Latitude": 151}},
			Update{Twin: "a", Set: Values{"stops": []any{Values{"lat": 48.1, "lng": -181.5}}}},
			Record{Twin: "a", Samples: map[string][]Sample{"lat": {{now, 90.5}}}},
		},
	} {
		for _, operation := range operations {
			failsWith(t, errorOf((&Ledger{}).draft(SignOptions{}, []Operation{operation})), code)
			Must((&Ledger{allowsImplausible: true}).draft(SignOptions{}, []Operation{operation}))
		}
	}
}

func TestANumberBesideACRSOrAUnitIsNoDegree(t *testing.T) {
	set := Values{"lon": 151, "plat": 151, "grid/lat": 5819000, "grid/crs": "EPSG:25833", "fix": Values{"lat": 4807, "unit": "NMEA"}}
	equal(t, errorOf((&Ledger{}).draft(SignOptions{}, []Operation{Update{Twin: "a", Set: set}})), nil)
}
