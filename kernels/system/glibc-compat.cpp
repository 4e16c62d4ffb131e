/**
 * Older glibc: lets kernels that a new system has built run on an older one, as Node itself does.
 *
 * glibc gives some functions a new version now and then. A program linked with the new one does not load
 * on a system that has only the old one, though both do the same for quantd. These names come before
 * those of glibc; only the addon of a package has them.
 */

#include <sys/syscall.h>
#include <unistd.h>

#ifdef __x86_64__
#define FIRST_VERSION "GLIBC_2.2.5"
#else
#define FIRST_VERSION "GLIBC_2.17"
#endif
#define FROM_FIRST_VERSION(name) __asm__(".symver first_" #name "," #name "@" FIRST_VERSION)

FROM_FIRST_VERSION(dlopen);
FROM_FIRST_VERSION(dlsym);
FROM_FIRST_VERSION(pthread_create);
FROM_FIRST_VERSION(pthread_join);
FROM_FIRST_VERSION(pthread_once);
// The C++ library of GCC 16 refers to these.
FROM_FIRST_VERSION(pthread_detach);
FROM_FIRST_VERSION(pthread_key_create);
FROM_FIRST_VERSION(pthread_key_delete);
FROM_FIRST_VERSION(pthread_getspecific);
FROM_FIRST_VERSION(pthread_setspecific);

extern "C" {
using Thread = unsigned long;
using Key = unsigned;
void* first_dlopen(const char*, int);
void* first_dlsym(void*, const char*);
int first_pthread_create(Thread*, const void*, void* (*)(void*), void*);
int first_pthread_join(Thread, void**);
int first_pthread_once(int*, void (*)());
int first_pthread_detach(Thread);
int first_pthread_key_create(Key*, void (*)(void*));
int first_pthread_key_delete(Key);
void* first_pthread_getspecific(Key);
int first_pthread_setspecific(Key, const void*);

void* dlopen(const char* name, int flags) { return first_dlopen(name, flags); }
void* dlsym(void* library, const char* name) { return first_dlsym(library, name); }
int pthread_create(Thread* thread, const void* attributes, void* (*begin)(void*), void* argument) {
  return first_pthread_create(thread, attributes, begin, argument);
}
int pthread_join(Thread thread, void** result) { return first_pthread_join(thread, result); }
int pthread_once(int* control, void (*begin)()) { return first_pthread_once(control, begin); }
int pthread_detach(Thread thread) { return first_pthread_detach(thread); }
int pthread_key_create(Key* key, void (*end)(void*)) { return first_pthread_key_create(key, end); }
int __pthread_key_create(Key* key, void (*end)(void*)) { return pthread_key_create(key, end); }
int pthread_key_delete(Key key) { return first_pthread_key_delete(key); }
void* pthread_getspecific(Key key) { return first_pthread_getspecific(key); }
int pthread_setspecific(Key key, const void* value) { return first_pthread_setspecific(key, value); }

// On both architectures the kernel fills the very structure that programs use.
int fstat(int file, void* status) { return static_cast<int>(syscall(SYS_fstat, file, status)); }

/** Reference counts are always atomic then. */
char __libc_single_threaded = 0;
}
