/** The page's icons. They only decorate: the text beside each says the same. */

const PATHS = {
  check: 'M4 10.5l4 4 8-9',
  copy: 'M7 7h9v10H7zM4 13V3h9',
  drive: 'M3 11l2.5-7h9L17 11v5H3zM3 11h14M13.5 13.5h.5',
  file: 'M5 2.5h6.5L15 6v11.5H5zM11 2.5V6.5h4',
  folder: 'M2.5 4.5h5l2 2h8v9h-15z',
  plus: 'M10 4v12M4 10h12',
  up: 'M10 16V4M5 9l5-5 5 5',
  warning: 'M10 3l8 14H2zM10 8.5v3.5M10 14.5v.1',
} as const;

export function Icon({ name }: { name: keyof typeof PATHS }) {
  return (
    <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

export function Spinner() {
  return <span class="spinner" aria-hidden="true" />;
}
