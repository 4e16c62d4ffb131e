// A preloaded library that makes Mesa's software Vulkan device look like a card with CARD_MIB of free memory.
#include <dlfcn.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

// These are offsets in VkPhysicalDeviceProperties2 and VkPhysicalDeviceMemoryProperties2.
enum { MAX_STORAGE_BUFFER_RANGE = 340, FIRST_HEAP_SIZE = 280 };

typedef void (*Query)(void *device, char *result);
static Query real_properties, real_memory;

// With Mesa's own limit, llama.cpp silently leaves large tensors in RAM.
static void get_properties(void *device, char *result) {
  real_properties(device, result);
  *(uint32_t *)(result + MAX_STORAGE_BUFFER_RANGE) = UINT32_MAX;
}

static void get_memory(void *device, char *result) {
  real_memory(device, result);
  *(uint64_t *)(result + FIRST_HEAP_SIZE) = (uint64_t)atoi(getenv("CARD_MIB")) << 20;
}

void *vkGetInstanceProcAddr(void *instance, const char *name) {
  void *(*look_up)(void *, const char *) = dlsym(dlopen("libvulkan.so.1", RTLD_NOW), "vkGetInstanceProcAddr");
  void *function = look_up(instance, name);
  if (function && strcmp(name, "vkGetPhysicalDeviceProperties2") == 0) {
    real_properties = function;
    return get_properties;
  }
  if (function && strcmp(name, "vkGetPhysicalDeviceMemoryProperties2") == 0) {
    real_memory = function;
    return get_memory;
  }
  return function;
}
