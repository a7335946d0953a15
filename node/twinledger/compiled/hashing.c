/* Calls the SHA-256 of the OpenSSL that hashlib has loaded. For the short inputs of Merkle trees,
   hashlib spends more time on making and copying its objects than on hashing. */

#include <Python.h>
#include <dlfcn.h>

#define SHA256_UNLOCKED_BYTES 2048 /* from this size on other threads run meanwhile, as in hashlib */

static int (*sha256_init)(void *context);
static int (*sha256_update)(void *context, const void *data, size_t size);
static int (*sha256_final)(unsigned char *digest, void *context);

static PyObject *sha256_of_parts(PyObject *self, PyObject *const *parts, Py_ssize_t count) {
    uint64_t context[32]; /* a SHA256_CTX has 112 bytes */
    unsigned char digest[32];
    int done = sha256_init(context);
    for (Py_ssize_t at = 0; done && at < count; at++) {
        Py_buffer part;
        if (PyObject_GetBuffer(parts[at], &part, PyBUF_SIMPLE) < 0) return NULL;
        PyThreadState *thread = part.len < SHA256_UNLOCKED_BYTES ? NULL : PyEval_SaveThread();
        done = sha256_update(context, part.buf, part.len);
        if (thread) PyEval_RestoreThread(thread);
        PyBuffer_Release(&part);
    }
    /* MemoryError stops this node. Any other exception would become a transaction's outcome. */
    if (!done || !sha256_final(digest, context)) return PyErr_NoMemory();
    return PyBytes_FromStringAndSize((const char *)digest, sizeof digest);
}

static PyMethodDef sha256_method = {"sha256_of", (PyCFunction)sha256_of_parts, METH_FASTCALL, NULL};

/* Takes the path of a loaded library. Returns the function, or None if the library lacks a part. */
PyObject *find_sha256(PyObject *self, PyObject *path) {
    const char *name = PyBytes_AsString(path);
    if (!name) return NULL;
    void *library = dlopen(name, RTLD_LAZY | RTLD_NOLOAD);
    if (!library) Py_RETURN_NONE;
    void *init = dlsym(library, "SHA256_Init");
    void *update = dlsym(library, "SHA256_Update");
    void *final = dlsym(library, "SHA256_Final");
    if (!init || !update || !final) Py_RETURN_NONE;
    sha256_init = init;
    sha256_update = update;
    sha256_final = final;
    return PyCFunction_New(&sha256_method, NULL);
}
