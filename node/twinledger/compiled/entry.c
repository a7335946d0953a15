/* Lets Python initialize any module of the library. mypyc would build a further shared object for
   each module to do that, and Python would import those without asking whether they are stale. */

#include <Python.h>

int import_librt_strings(void);
PyObject *find_sha256(PyObject *self, PyObject *path);

static PyObject *initialize(PyObject *self, PyObject *capsule) {
    PyObject *(*function)(void) = PyCapsule_GetPointer(capsule, PyCapsule_GetName(capsule));
    return function ? function() : NULL;
}

static PyMethodDef methods[] = {
    {"initialize", initialize, METH_O, NULL},
    {"find_sha256", find_sha256, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
static PyModuleDef entry = {PyModuleDef_HEAD_INIT, "twinledger_entry", NULL, -1, methods};

PyMODINIT_FUNC PyInit_twinledger_entry(void) {
    /* This fails if the installed librt does not fit, while the sources can still be interpreted. */
    return import_librt_strings() < 0 ? NULL : PyModule_Create(&entry);
}
