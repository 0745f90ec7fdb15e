package typed

// This part, the files document*.go, compares stored JSON with a Go type. [unmarshalJSON] decodes JSON as people save
// it. [completeJSON] adds defaults and finds unknown fields. [mergeJSON] applies a new value to the stored one, and
// keeps what the type cannot hold.
//
// The package rearranges pieces of JSON text, so numbers keep their digits. It leaves the conversion of values to
// encoding/json/v2 with the options of v1, and also asks that package which field a name sets. It has no state.
