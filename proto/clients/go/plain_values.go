package twinledger

import (
	"slices"
	"strings"

	pb "twinledger.example/twinledger/twinledgerv1"
)

const seriesPrefix = "telemetry/"

// A twinPath is the subject of one question: a twin, and a path that begins with its section or with seriesPrefix.
type twinPath struct {
	twin, path string
	isCreated  bool   // whether the same transaction creates the twin
	newModel   string // of that creation
}

func (p twinPath) isSeries() bool { return strings.HasPrefix(p.path, seriesPrefix) }

func pathOf(section pb.Section, path string) string {
	if section == pb.Section_SECTION_DESIRED {
		return "desired/" + path
	}
	return "reported/" + path
}

// plainValues lists where a transaction sends values that may be meant to be private, with those that it
// puts up for approval. If it is declared public, these are only its new samples, since no declaration
// makes a private series public.
type plainValues struct {
	paths      []twinPath
	operations []int // the operation of each path
	isDeclared bool
	// changesPrivacy is set if the transaction itself may make a path private, which no earlier answer shows.
	changesPrivacy bool
}

func plainValuesOf(operations []*pb.Operation, isDeclared bool) plainValues {
	values := plainValues{isDeclared: isDeclared}
	erased, newModels, movesTwin := map[twinPath]bool{}, map[string]string{}, false
	add := func(index int, operation *pb.Operation, declared map[twinPath]bool) {
		switch kind := operation.GetKind().(type) {
		case *pb.Operation_CreateTwin:
			newModels[kind.CreateTwin.GetTwinId()] = kind.CreateTwin.GetModel()
		case *pb.Operation_PutContent, *pb.Operation_BindSeries, *pb.Operation_SetPrivateModel:
			values.changesPrivacy = true
		case *pb.Operation_MigrateTwin, *pb.Operation_TransferTwin: // perhaps into a private model
			movesTwin = true
		}
		if isDeclared && operation.GetRecord() == nil {
			return
		}
		for _, path := range pathsOf(operation, declared) {
			path.newModel, path.isCreated = newModels[path.twin]
			values.paths, values.operations = append(values.paths, path), append(values.operations, index)
		}
	}
	for index, operation := range operations {
		if erase := operation.GetEraseContent(); erase != nil { // that declares the path for later operations
			erased[twinPath{twin: erase.TwinId, path: erase.Path}] = true
		}
		add(index, operation, erased)
		for _, asked := range operation.GetAskApproval().GetOperations() {
			add(index, asked, nil)
		}
	}
	if movesTwin && slices.ContainsFunc(values.paths, twinPath.isSeries) {
		values.changesPrivacy = true
	}
	return values
}

// pathsOf returns the paths to which an operation sends values, apart from declared properties.
// Even the withdrawal of a sample carries some.
func pathsOf(operation *pb.Operation, declared map[twinPath]bool) (paths []twinPath) {
	add := func(twin, path string) { paths = append(paths, twinPath{twin: twin, path: path}) }
	for _, change := range carrierOf(operation).GetChanges() {
		twin, path := carrierOf(operation).GetTwinId(), pathOf(change.GetSection(), change.GetPath())
		if change.GetDelete() || declared[twinPath{twin: twin, path: path}] {
			continue
		}
		for _, field := range fieldPaths(path, change.GetSet()) {
			add(twin, field)
		}
	}
	for _, batch := range operation.GetRecord().GetBatches() {
		add(operation.GetRecord().GetTwinId(), seriesPrefix+batch.GetSeries())
	}
	if correction := operation.GetCorrectSamples(); correction != nil {
		add(correction.TwinId, seriesPrefix+correction.Series)
	}
	if recount := operation.GetRecountSamples(); recount != nil {
		add(recount.TwinId, seriesPrefix+recount.Series)
	}
	return paths
}

// fieldPaths returns the path of a value or, for an object, those of its fields: each is a name.
func fieldPaths(path string, value *pb.Value) (paths []string) {
	entries := value.GetMapValue().GetEntries()
	if len(entries) == 0 {
		return []string{path}
	}
	for _, entry := range entries {
		paths = append(paths, fieldPaths(path+"/"+entry.GetKey(), entry.GetValue())...)
	}
	return paths
}

// A carrier is an operation with values of properties.
type carrier interface {
	GetTwinId() string
	GetChanges() []*pb.PropertyChange
}

func carrierOf(operation *pb.Operation) carrier {
	if create := operation.GetCreateTwin(); create != nil {
		return create
	} else if migrate := operation.GetMigrateTwin(); migrate != nil {
		return migrate
	}
	return operation.GetUpdateTwin()
}
