// Binds the functions that the addon imports from Node, when Windows loads it.
//
// An import table would have to name node.exe, and the addon would not load in a renamed copy.
// Instead, this defines the pointers through which dllimport functions are called. The linker
// reports any that is missing.
#define WIN32_LEAN_AND_MEAN
#include <windows.h>

#define IMPORT(name) FARPROC __imp_##name = GetProcAddress(GetModuleHandleW(nullptr), #name)

extern "C" {
IMPORT(napi_add_env_cleanup_hook);
IMPORT(napi_add_finalizer);
IMPORT(napi_async_destroy);
IMPORT(napi_call_function);
IMPORT(napi_call_threadsafe_function);
IMPORT(napi_check_object_type_tag);
IMPORT(napi_close_callback_scope);
IMPORT(napi_close_escapable_handle_scope);
IMPORT(napi_close_handle_scope);
IMPORT(napi_coerce_to_bool);
IMPORT(napi_create_array);
IMPORT(napi_create_array_with_length);
IMPORT(napi_create_arraybuffer);
IMPORT(napi_create_double);
IMPORT(napi_create_error);
IMPORT(napi_create_external_arraybuffer);
IMPORT(napi_create_function);
IMPORT(napi_create_object);
IMPORT(napi_create_promise);
IMPORT(napi_create_reference);
IMPORT(napi_create_string_utf8);
IMPORT(napi_create_threadsafe_function);
IMPORT(napi_create_type_error);
IMPORT(napi_create_typedarray);
IMPORT(napi_define_class);
IMPORT(napi_define_properties);
IMPORT(napi_delete_reference);
IMPORT(napi_escape_handle);
IMPORT(napi_fatal_error);
IMPORT(napi_get_and_clear_last_exception);
IMPORT(napi_get_array_length);
IMPORT(napi_get_arraybuffer_info);
IMPORT(napi_get_boolean);
IMPORT(napi_get_cb_info);
IMPORT(napi_get_element);
IMPORT(napi_get_last_error_info);
IMPORT(napi_get_named_property);
IMPORT(napi_get_new_target);
IMPORT(napi_get_property);
IMPORT(napi_get_reference_value);
IMPORT(napi_get_typedarray_info);
IMPORT(napi_get_undefined);
IMPORT(napi_get_value_bool);
IMPORT(napi_get_value_double);
IMPORT(napi_get_value_int32);
IMPORT(napi_get_value_string_utf8);
IMPORT(napi_has_property);
IMPORT(napi_is_array);
IMPORT(napi_is_arraybuffer);
IMPORT(napi_is_detached_arraybuffer);
IMPORT(napi_is_exception_pending);
IMPORT(napi_is_typedarray);
IMPORT(napi_open_escapable_handle_scope);
IMPORT(napi_open_handle_scope);
IMPORT(napi_ref_threadsafe_function);
IMPORT(napi_reference_ref);
IMPORT(napi_reference_unref);
IMPORT(napi_reject_deferred);
IMPORT(napi_release_threadsafe_function);
IMPORT(napi_remove_env_cleanup_hook);
IMPORT(napi_remove_wrap);
IMPORT(napi_resolve_deferred);
IMPORT(napi_set_element);
IMPORT(napi_set_named_property);
IMPORT(napi_throw);
IMPORT(napi_type_tag_object);
IMPORT(napi_typeof);
IMPORT(napi_unref_threadsafe_function);
IMPORT(napi_unwrap);
IMPORT(napi_wrap);
IMPORT(uv_get_osfhandle);
IMPORT(uv_translate_sys_error);
}

// These references make the linker take the C library's functions. zig's own are much slower: its
// memset writes one byte at a time.
extern "C" FARPROC __imp_memcmp, __imp_memcpy, __imp_memmove, __imp_memset;
[[gnu::used]] static FARPROC* const kFromCLibrary[] = {&__imp_memcmp, &__imp_memcpy, &__imp_memmove,
                                                       &__imp_memset};
