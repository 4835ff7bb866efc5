//go:build wasip1

package quorate

import (
	randv1 "math/rand"
	"math/rand/v2"
	"sync/atomic"
	_ "unsafe" // for go:linkname
)

// The runtime seeds its generator before the snapshot, so the functions of math/rand and math/rand/v2 would give each
// call the same numbers. Go has no API that seeds it again, so this file replaces the generators of both packages.
// The linker allows that with -checklinkname=0.

//go:linkname generatorV1 math/rand.globalRandGenerator
var generatorV1 atomic.Pointer[randv1.Rand]

//go:linkname generatorV2 math/rand/v2.globalRand
var generatorV2 *rand.Rand

func init() {
	source := &platformSource{}
	generatorV1.Store(randv1.New(source))
	generatorV2 = rand.New(source)
	// Another release of Go may rename these variables, which must not pass in silence.
	if randv1.Uint64() != source.last || rand.Uint64() != source.last {
		panic("quorate/random.go does not fit this release of Go; upgrade Quorate, and run `quorate update`")
	}
}

// A platformSource asks the platform for each number, so it has no seed that a snapshot could keep.
type platformSource struct{ last uint64 }

func (source *platformSource) Uint64() uint64 {
	randomGet(&source.last, 8)
	return source.last
}

func (source *platformSource) Int63() int64 { return int64(source.Uint64() >> 1) }

// Seed is never called, because rand.Seed replaces the whole generator if it does anything.
func (*platformSource) Seed(int64) {}

//go:wasmimport wasi_snapshot_preview1 random_get
func randomGet(to *uint64, length uint32) uint32
