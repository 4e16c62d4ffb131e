& {
  # Installs quantd for this user on Windows. It needs no administrator, npm or compiler.
  #
  #   powershell -ExecutionPolicy Bypass -File install.ps1 [FILE | URL] [-Sha256 DIGEST]
  #   powershell -ExecutionPolicy Bypass -File install.ps1 -Uninstall
  #
  # This script fetches the package and, if necessary, a Node. The installer in the package does the
  # rest, except for Path and the Start menu. It is one block, so a truncated copy does not parse, and
  # it leaves no variables in the session. It must run in Windows PowerShell 5.1, and stay ASCII.
  [CmdletBinding(PositionalBinding = $false)]
  param([Parameter(Position = 0)][string]$Source, [string]$Sha256, [switch]$Uninstall, [switch]$Upgrade)

  # `npm run package` and `quantd up --lan` fill these in.
  $package_name=''
  $package_sha256=''
  $package_url=''

  $nodeLine = 26

  $ErrorActionPreference = 'Stop'
  # Windows PowerShell downloads very slowly while it shows progress.
  $ProgressPreference = 'SilentlyContinue'

  $folder = [IO.Path]::Combine($env:LOCALAPPDATA, 'Programs', 'quantd')
  $bin = Join-Path $folder 'bin'
  $id = [Guid]::NewGuid().ToString('N').Substring(0, 12)
  $temporary = Join-Path $folder "script-$id"
  $receipt = Join-Path $folder "receipt-$id"
  $receiptStart = '{"quantdReceipt":1}'
  $description = 'Make GGUF files, and watch runs and machines'

  # The receipt lets a later installer remove the folder if this script is killed (see receipts.ts).
  function New-TemporaryFolder {
    $null = [IO.Directory]::CreateDirectory($folder)
    $lines = $receiptStart, "{`"kind`":`"script`",`"pid`":$PID}", "{`"kind`":`"scratch`",`"path`":`"script-$id`"}", ''
    [IO.File]::WriteAllText($receipt, $lines -join "`n")
    $null = [IO.Directory]::CreateDirectory($temporary)
  }

  function Remove-TemporaryFolder {
    if (![IO.File]::Exists($receipt)) { return }
    if ([IO.Directory]::Exists($temporary)) { [IO.Directory]::Delete($temporary, $true) }
    [IO.File]::Delete($receipt)
    if (![IO.Directory]::GetFileSystemEntries($folder)) { [IO.Directory]::Delete($folder) }
  }

  # Whether a file of that pattern in the program's folder contains the text.
  function Test-Text($Pattern, $Text) {
    [IO.Directory]::Exists($folder) -and
      @([IO.Directory]::GetFiles($folder, $Pattern) | Where-Object { [IO.File]::ReadAllText($_).Contains($Text) }).Count -gt 0
  }

  # -OutFile would take brackets in the name of the home folder for wildcards.
  function Save-Download($Url, $Path) {
    Write-Host "Downloading $Url"
    # Older versions of .NET do not offer TLS 1.2 unless asked. Zero lets Windows choose.
    if ([int][Net.ServicePointManager]::SecurityProtocol -ne 0) {
      [Net.ServicePointManager]::SecurityProtocol = [Net.ServicePointManager]::SecurityProtocol -bor 3072
    }
    try {
      $response = Invoke-WebRequest -Uri $Url -UseBasicParsing
    } catch {
      throw "cannot download ${Url}: $($_.Exception.Message)"
    }
    [IO.File]::WriteAllBytes($Path, $response.RawContentStream.ToArray())
  }

  # Windows PowerShell cannot find Get-FileHash if it has inherited the module path of PowerShell 7.
  function Test-Checksum($Path, $Digest) {
    $hash = [Security.Cryptography.SHA256]::Create().ComputeHash([IO.File]::ReadAllBytes($Path))
    [BitConverter]::ToString($hash).Replace('-', '') -eq $Digest
  }

  # Without an argument, the package beside this script wins if it is the right one.
  function Get-DefaultSource {
    if (!$package_name) { throw 'name the package to install.' }
    $here = if ($PSScriptRoot) { $PSScriptRoot } else { [Environment]::CurrentDirectory }
    $beside = Join-Path $here $package_name
    if (!$package_url) { return $beside }
    if ((Test-Path -LiteralPath $beside) -and (Test-Checksum $beside $package_sha256)) { return $beside }
    $package_url
  }

  # Returns the path of a checked file.
  function Get-Package($From, $Digest) {
    if ($From -match '^https?://') {
      $path = Join-Path $temporary 'quantd.tgz'
      Save-Download $From $path
    } elseif (Test-Path -LiteralPath $From -PathType Leaf) {
      $path = Convert-Path -LiteralPath $From
    } else {
      throw "there is no package at $From. Name one after install.ps1."
    }
    if ($Digest -and !(Test-Checksum $path $Digest)) {
      throw "$From has the wrong checksum, so nothing was installed. Download it again."
    }
    if (!$Digest -and $From -match '^http://') {
      Write-Warning 'the package came over plain HTTP. Use -Sha256 to check it.'
    }
    $path
  }

  # Early versions of Windows 10 have no tar, so this reads the archive's headers itself.
  function Expand-Installer($Package, $Path) {
    $file = [IO.File]::OpenRead($Package)
    try {
      $reader = [IO.BinaryReader]::new([IO.Compression.GZipStream]::new($file, [IO.Compression.CompressionMode]::Decompress))
      do {
        $header = [Text.Encoding]::ASCII.GetString($reader.ReadBytes(512))
        $size = [Convert]::ToInt32($header.Substring(124, 11).Trim(), 8)
        $content = $reader.ReadBytes($size)
        $null = $reader.ReadBytes((512 - $size % 512) % 512)
      } until ($header.Split([char]0)[0] -eq 'package/build/installer.mjs')
    } catch {
      $content = $null
    } finally {
      $file.Dispose()
    }
    if ($null -eq $content -or $content.Length -ne $size) {
      throw "$Source is damaged, or is not a package of quantd 0.9 or newer."
    }
    [IO.File]::WriteAllBytes($Path, $content)
  }

  # Windows on Arm also needs the x64 build, because the kernels are for x64.
  function Test-Node($Path) {
    # With Stop, Windows PowerShell would fail on any line that Node writes to standard error.
    $ErrorActionPreference = 'Continue'
    try {
      $architecture, $version = & $Path -p "[process.arch,process.versions.node].join('\n')" 2>$null
      $architecture -eq 'x64' -and ([version]$version).Major -ge $nodeLine
    } catch {
      $false
    }
  }

  # Returns the folder that has the checksums of the newest Node of its line.
  function Save-Checksums($Mirror, $Path) {
    $release = "$Mirror/latest-v$nodeLine.x"
    try {
      Save-Download "$release/SHASUMS256.txt" $Path
    } catch {
      # Some mirrors have only the folders of single versions, and their list.
      $failure = $_
      try { Save-Download "$Mirror/index.tab" $Path } catch { throw $failure }
      if ([IO.File]::ReadAllText($Path) -notmatch "(?m)^(v$nodeLine\.[0-9.]+)\s") { throw $failure }
      $release = "$Mirror/$($Matches[1])"
      Save-Download "$release/SHASUMS256.txt" $Path
    }
    $release
  }

  function Save-Node {
    if (![Environment]::Is64BitOperatingSystem) { throw 'quantd needs a 64-bit version of Windows.' }
    $mirror = if ($env:QUANTD_NODE_MIRROR) { $env:QUANTD_NODE_MIRROR } else { 'https://nodejs.org/dist' }
    $mirror = $mirror.TrimEnd('/')
    Write-Host "This machine has no Node $nodeLine or newer for x64, so quantd gets its own."
    $checksums = Join-Path $temporary 'SHASUMS256.txt'
    try {
      $release = Save-Checksums $mirror $checksums
    } catch {
      throw "$($_.Exception.Message) Check the connection, or set QUANTD_NODE_MIRROR to a mirror of Node."
    }
    if ([IO.File]::ReadAllText($checksums) -notmatch '(?m)^([0-9a-f]{64})  (node-v[0-9.]+-win-x64)\.zip$') {
      throw "$release lists no Node for win-x64. Install Node $nodeLine or newer in another way, and try again."
    }
    $digest, $build = $Matches[1], $Matches[2]
    # A cached list of the latest release may name one that has just been replaced there.
    $release = "$mirror/$($build.Split('-')[1])"
    $archive = Join-Path $temporary "$build.zip"
    Save-Download "$release/$build.zip" $archive
    if (!(Test-Checksum $archive $digest)) {
      throw "$release/$build.zip has the wrong checksum, so nothing was installed. Try again."
    }
    Add-Type -AssemblyName System.IO.Compression.FileSystem
    $zip = [IO.Compression.ZipFile]::OpenRead($archive)
    try {
      foreach ($name in 'node.exe', 'LICENSE') {
        [IO.Compression.ZipFileExtensions]::ExtractToFile($zip.GetEntry("$build/$name"), (Join-Path $temporary $name))
      }
    } finally {
      $zip.Dispose()
    }
    [IO.File]::Delete($archive)
    $node = Join-Path $temporary 'node.exe'
    if (!(Test-Node $node)) {
      throw "Node's official build for x64 does not run on this machine. It needs Windows 10, or Windows 11 on Arm."
    }
    $node
  }

  # Returns the machine's Node, quantd's own, or a new download.
  function Get-Node {
    foreach ($node in 'node.exe', [IO.Path]::Combine($folder, 'node', 'node.exe')) {
      if (Test-Node $node) { return $node }
    }
    Save-Node
  }

  function Invoke-Installer($Node, $Arguments) {
    $ErrorActionPreference = 'Continue'
    & $Node @Arguments
    if ($LASTEXITCODE -ne 0) { throw 'the installer has stopped; the reason is above.' }
  }

  # Puts quantd's folder first in a list, or only takes it out.
  function Edit-PathList([string]$List, [bool]$Add) {
    $others = @($List.Split(';') | Where-Object { $List -and $_ -ne $bin })
    $(if ($Add) { @($bin) + $others } else { $others }) -join ';'
  }

  # SetEnvironmentVariable would expand the %VARIABLES% in Path for good, so this edits the registry.
  function Set-UserPath([bool]$Add) {
    $key = [Microsoft.Win32.Registry]::CurrentUser.CreateSubKey('Environment')
    try {
      $old = [string]$key.GetValue('Path', '', [Microsoft.Win32.RegistryValueOptions]::DoNotExpandEnvironmentNames)
      $new = Edit-PathList $old $Add
      if ($new -ceq $old) { return }
      $key.SetValue('Path', $new, [Microsoft.Win32.RegistryValueKind]::ExpandString)
    } finally {
      $key.Dispose()
    }
    # Changing any variable makes Explorer read them all again, so that new terminals get the new Path.
    [Environment]::SetEnvironmentVariable('QUANTD_INSTALLING', '1', 'User')
    [Environment]::SetEnvironmentVariable('QUANTD_INSTALLING', [NullString]::Value, 'User')
    if ($Add) { Write-Host "Added $bin to your Path. Terminals that are already open do not see that." }
  }

  function Get-ShortcutPath {
    Join-Path ([Environment]::GetFolderPath('Programs')) 'quantd.lnk'
  }

  # Windows rewrites shortcuts, so a digest would not recognize this one. Its description is stored as UTF-16.
  function Test-OwnShortcut {
    $path = Get-ShortcutPath
    [IO.File]::Exists($path) -and
      [Text.Encoding]::ASCII.GetString([IO.File]::ReadAllBytes($path)).Replace("`0", '').Contains($description)
  }

  function Add-Shortcut {
    if ((Test-Path -LiteralPath (Get-ShortcutPath)) -and !(Test-OwnShortcut)) {
      Write-Host "Added no menu entry, because you have your own $(Get-ShortcutPath)."
      return
    }
    $shortcut = (New-Object -ComObject WScript.Shell).CreateShortcut((Get-ShortcutPath))
    $shortcut.TargetPath = Join-Path $bin 'quantd.cmd'
    $shortcut.Arguments = 'dashboard'
    $shortcut.Description = $description
    # The console window stays minimized.
    $shortcut.WindowStyle = 7
    $shortcut.Save()
  }

  # Returns the package, and the installer in it.
  function Get-Installer {
    if (!$Source -or $Source -eq '--uninstall') {
      $Source = Get-DefaultSource
      if (!$Sha256) { $Sha256 = $package_sha256 }
    }
    $package = Get-Package $Source $Sha256
    $installer = Join-Path $temporary 'installer.mjs'
    Expand-Installer $package $installer
    $package, $installer
  }

  function Install-Quantd {
    New-TemporaryFolder
    $package, $installer = Get-Installer
    # For `quantd upgrade` of an earlier version whose Node is too old, so it never changes.
    if ($Upgrade) { return Invoke-Installer (Get-Node) @($installer, 'upgrade', $folder, $package) }
    Invoke-Installer (Get-Node) @($installer, 'install', $folder, $package)
    $env:Path = Edit-PathList $env:Path $true
    if (!$env:QUANTD_NO_MODIFY_PATH) {
      try { Set-UserPath $true } catch { Write-Warning "cannot add $bin to your Path: $_" }
    }
    try { Add-Shortcut } catch { Write-Warning "cannot add quantd to the Start menu: $_" }
  }

  function Uninstall-Quantd {
    if (!(Test-Text 'receipt-*' $receiptStart) -and !(Test-Text 'quantd.cjs' "Written by quantd's installer")) {
      Write-Host "quantd is not installed in $folder"
      return
    }
    New-TemporaryFolder
    $installer = Join-Path $folder 'installer.mjs'
    # This script's own installer also knows an unfinished installation, and one without a receipt.
    if (![IO.File]::Exists($installer) -or !(Test-Text 'receipt-*' '"path":"installer.mjs"')) {
      $null, $installer = Get-Installer
    }
    Invoke-Installer (Get-Node) @($installer, 'uninstall', $folder, $temporary)
    $env:Path = Edit-PathList $env:Path $false
    try { Set-UserPath $false } catch { Write-Warning "cannot remove $bin from your Path: $_" }
    try {
      if (Test-OwnShortcut) { [IO.File]::Delete((Get-ShortcutPath)) }
    } catch {
      Write-Warning "cannot remove quantd from the Start menu: $_"
    }
    Remove-TemporaryFolder
    if ([IO.Directory]::Exists($folder)) { Write-Host "$folder stays, because it has files that the installer did not write." }
  }

  try {
    if ($Uninstall -or $Source -eq '--uninstall') { Uninstall-Quantd } else { Install-Quantd }
  } catch {
    # In a pasted line, exit would close the window.
    if (!$PSCommandPath) { throw "error: $($_.Exception.Message)" }
    [Console]::Error.WriteLine("error: $($_.Exception.Message)")
    exit 3
  } finally {
    try { Remove-TemporaryFolder } catch { Write-Warning "cannot remove ${temporary}: $_" }
  }
} @args
