// Makes System.Text.Json use the members and names that the old program's serializer uses, and throw where it would skip
// a member. Copy this file into the new service, and name the assemblies that have the old classes:
//
//     var options = new JsonSerializerOptions().ForXmlSerializer(typeof(Order).Assembly);
//     Order order = JsonSerializer.Deserialize<Order>(body, options);
#nullable enable
using System;
using System.Collections;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Runtime.Serialization;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using System.Text.RegularExpressions;
using System.Xml.Serialization;

public static class MsmqJson
{
    const BindingFlags Declared = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    // For XmlMessageFormatter and msmqIntegrationBinding.
    public static JsonSerializerOptions ForXmlSerializer(this JsonSerializerOptions options, params Assembly[] assemblies)
    {
        // The schema from xsd.exe has the names of an enumeration, but not its numbers.
        foreach (Type type in TypesOf(assemblies).Where(type => type.IsEnum))
        {
            options.Converters.Insert(0, new JsonStringEnumConverter(new XmlEnumNames(type)).CreateConverter(type, options));
        }
        options.Converters.Add(new JsonStringEnumConverter());
        return Use(options, assemblies, AddXmlMembers, type => Or(type.GetCustomAttribute<XmlTypeAttribute>(false)?.TypeName, type.Name));
    }

    // For DataContractSerializer and netMsmqBinding.
    public static JsonSerializerOptions ForDataContracts(this JsonSerializerOptions options, params Assembly[] assemblies) =>
        Use(options, assemblies, AddDataMembers, type => Or(type.GetCustomAttribute<DataContractAttribute>()?.Name, NestedName(type)));

    // For BinaryMessageFormatter.
    public static JsonSerializerOptions ForBinaryFormatter(this JsonSerializerOptions options, params Assembly[] assemblies) =>
        Use(options, assemblies, AddFields, type => type.ToString());

    static JsonSerializerOptions Use(JsonSerializerOptions options, Assembly[] assemblies, Action<JsonTypeInfo> addMembers, Func<Type, string> nameOf)
    {
        options.NumberHandling |= JsonNumberHandling.AllowNamedFloatingPointLiterals;
        options.Converters.Insert(0, new PlainDictionaries());
        options.TypeInfoResolver = (options.TypeInfoResolver ?? new DefaultJsonTypeInfoResolver()).WithAddedModifier(info =>
        {
            bool isStruct = info.Type.IsValueType && Nullable.GetUnderlyingType(info.Type) is null;
            if (info.Kind != JsonTypeInfoKind.Object || !(isStruct || assemblies.Contains(info.Type.Assembly))) return;
            if (!info.Type.IsAbstract) info.CreateObject = () => Activator.CreateInstance(info.Type, true)!;
            info.UnmappedMemberHandling = JsonUnmappedMemberHandling.Disallow;
            info.OnSerializing += it => { if (it.GetType() != info.Type) throw new JsonException($"{it.GetType()} would be written as {info.Type}."); };
            info.PolymorphismOptions = null;
            foreach (Type derived in TypesOf(assemblies).Where(type => type.IsSubclassOf(info.Type) && !type.IsAbstract))
            {
                (info.PolymorphismOptions ??= new()).DerivedTypes.Add(new(derived, nameOf(derived)));
            }
            info.Properties.Clear();
            addMembers(info);
        });
        return options;
    }

    static void AddXmlMembers(JsonTypeInfo info)
    {
        MemberInfo[] members = [.. Classes(info).SelectMany(PublicMembers).DistinctBy(member => member.Name)];
        MemberInfo? Named(string? name) => members.FirstOrDefault(member => member.Name == name);
        foreach (MemberInfo member in members)
        {
            var xml = new XmlAttributes(member);
            if (xml.XmlIgnore) continue;
            string? element = xml.XmlElements.Count == 1 ? xml.XmlElements[0]?.ElementName : xml.XmlArray?.ElementName;
            string name = xml.XmlText is not null ? "Value"
                : xml.XmlElements.Count > 1 ? (IsCollection(TypeOf(member)) ? "Items" : "Item")
                : Or(element ?? xml.XmlAttribute?.AttributeName, member.Name);
            JsonPropertyInfo added = Add(info, name.Replace("xml:", ""), member);
            // XmlSerializer calls no setter for a member that the XML lacks, so a setter may not expect null.
            if (added.Set is { } set) added.Set = (owner, value) => { if ((value ?? added.Get!(owner)) is not null) set(owner, value); };
            if (Named(xml.XmlChoiceIdentifier?.MemberName) is { } choice) Add(info, name + "ElementName", choice);
            AddSpecified(info, added, member.Name, Named(member.Name + "Specified"));
        }
    }

    // A class has three ways to say whether the XML has a member. The JSON has a flag only for a member without null.
    static void AddSpecified(JsonTypeInfo info, JsonPropertyInfo member, string name, MemberInfo? flag)
    {
        MethodInfo? test = info.Type.GetMethod("ShouldSerialize" + name, []) ?? (flag is null ? info.Type.GetMethod($"get_{name}Specified") : null);
        if (test is not null) member.ShouldSerialize = (owner, _) => (bool)test.Invoke(owner, null)!;
        if (flag is null) info.Properties.Add(info.CreateJsonPropertyInfo(typeof(bool), member.Name + "Specified"));
        else if (!flag.IsDefined(typeof(XmlIgnoreAttribute))) return;
        else if (member.PropertyType.IsValueType && Nullable.GetUnderlyingType(member.PropertyType) is null) Add(info, member.Name + "Specified", flag);
        else if (member.Set is not null) member.Set += (owner, value) => Setter(flag)?.Invoke(owner, value is not null);
    }

    static void AddDataMembers(JsonTypeInfo info)
    {
        UseCallbacks(info);
        foreach (Type type in Classes(info))
        {
            IEnumerable<MemberInfo> members =
                type.IsDefined(typeof(DataContractAttribute), false) ? type.GetMembers(Declared).Where(it => it.IsDefined(typeof(DataMemberAttribute)))
                : type.IsDefined(typeof(SerializableAttribute), false) ? Fields(type)
                : PublicMembers(type).Where(it => !it.IsDefined(typeof(IgnoreDataMemberAttribute)));
            foreach (MemberInfo member in members.Where(it => it is not PropertyInfo { GetMethod: { } get } || get.GetBaseDefinition() == get))
            {
                string name = Or(member.GetCustomAttribute<DataMemberAttribute>()?.Name, SourceName(member));
                Add(info, type.Name == "KeyValuePair`2" ? char.ToUpperInvariant(name[0]) + name[1..] : name, member);
            }
        }
    }

    static void AddFields(JsonTypeInfo info)
    {
        UseCallbacks(info);
        var uses = new Dictionary<string, int>();
        foreach (FieldInfo field in Classes(info).SelectMany(Fields))
        {
            // The bridge also removes the underscore of a property's field in Visual Basic, and numbers equal names.
            string name = Regex.Replace(SourceName(field), @"^_(?=\p{Lu})", "");
            uses[name] = uses.GetValueOrDefault(name) + 1;
            Add(info, uses[name] == 1 ? name : $"{name}_{uses[name]}", field);
        }
        // The JSON has an inherited field twice, and a "$type" in every object.
        info.UnmappedMemberHandling = JsonUnmappedMemberHandling.Skip;
        if (info.Type.IsSealed)
        {
            info.Properties.Add(info.CreateJsonPropertyInfo(typeof(object), "$ref"));
            info.Properties[^1].Set = (_, _) => throw new JsonException("The objects refer to each other in a cycle.");
        }
        else if (!info.Type.IsAbstract) (info.PolymorphismOptions ??= new()).DerivedTypes.Add(new(info.Type, info.Type.ToString()));
    }

    // Unlike XmlSerializer, the other two call no constructor of a class that is marked for them, but its callbacks.
    static void UseCallbacks(JsonTypeInfo info)
    {
        if (info.Type.IsAssignableTo(typeof(ISerializable))) throw new NotSupportedException($"{info.Type} serializes itself, and needs a JsonConverter.");
        bool isMarked = info.Type.IsDefined(typeof(DataContractAttribute), false) || info.Type.IsDefined(typeof(SerializableAttribute), false);
        if (isMarked && !info.Type.IsAbstract) info.CreateObject = () => RuntimeHelpers.GetUninitializedObject(info.Type);
        foreach (MethodInfo method in Classes(info).Reverse().SelectMany(type => type.GetMethods(Declared)))
        {
            void Call(object owner) => method.Invoke(owner, [default(StreamingContext)]);
            if (method.IsDefined(typeof(OnSerializingAttribute))) info.OnSerializing += Call;
            if (method.IsDefined(typeof(OnDeserializingAttribute))) info.OnDeserializing += Call;
            if (method.IsDefined(typeof(OnDeserializedAttribute))) info.OnDeserialized += Call;
        }
    }

    static JsonPropertyInfo Add(JsonTypeInfo info, string name, MemberInfo member)
    {
        JsonPropertyInfo property = info.CreateJsonPropertyInfo(TypeOf(member), name);
        property.Get = member is FieldInfo field ? field.GetValue : ((PropertyInfo)member).GetValue;
        property.Set = Setter(member);
        if (property.Set is null) property.ObjectCreationHandling = JsonObjectCreationHandling.Populate;
        info.Properties.Add(property);
        return property;
    }

    static IEnumerable<Type> Classes(JsonTypeInfo info)
    {
        for (Type? type = info.Type; type is not null; type = type.BaseType) yield return type;
    }

    // Both XML serializers take what can be set, and a list that can be filled.
    static IEnumerable<MemberInfo> PublicMembers(Type type) => type.GetMembers(Declared & ~BindingFlags.NonPublic).Where(member => member switch
    {
        FieldInfo field => !field.IsInitOnly || IsList(field.FieldType),
        PropertyInfo { GetMethod.IsPublic: true } it when it.GetIndexParameters() is [] => it.SetMethod is { IsPublic: true } || IsList(it.PropertyType),
        _ => false,
    });

    static IEnumerable<FieldInfo> Fields(Type type) => type.GetFields(Declared).Where(field => !field.IsDefined(typeof(NonSerializedAttribute)));
    static IEnumerable<Type> TypesOf(Assembly[] assemblies) => assemblies.SelectMany(it => it.GetTypes()).Where(type => !type.ContainsGenericParameters);
    static Type TypeOf(MemberInfo member) => member is FieldInfo field ? field.FieldType : ((PropertyInfo)member).PropertyType;
    static Action<object, object?>? Setter(MemberInfo member) => member is FieldInfo field ? field.SetValue : member is PropertyInfo { CanWrite: true } it ? it.SetValue : null;
    static bool IsCollection(Type type) => type != typeof(string) && type.IsAssignableTo(typeof(IEnumerable));
    static bool IsList(Type type) => IsCollection(type) && !type.IsArray && type.Name != "IEnumerable`1";
    static string NestedName(Type type) => type.DeclaringType is { } outer ? $"{NestedName(outer)}.{type.Name}" : type.Name;
    static string SourceName(MemberInfo member) => Regex.Replace(member.Name, "^<(.+)>k__BackingField$", "$1");
    static string Or(string? given, string fallback) => string.IsNullOrEmpty(given) ? fallback : given;

    // MassTransit's converter ignores the case of keys, and cannot fill a read-only dictionary. Its headers still need it.
    sealed class PlainDictionaries : JsonConverterFactory
    {
        public override bool CanConvert(Type type) => type.GenericTypeArguments is [var key, var value] && key == typeof(string)
            && value != typeof(object) && type.IsAssignableFrom(typeof(Dictionary<,>).MakeGenericType(key, value));
        public override JsonConverter CreateConverter(Type type, JsonSerializerOptions options) => JsonSerializerOptions.Default.GetConverter(type);
    }

    sealed class XmlEnumNames(Type type) : JsonNamingPolicy
    {
        public override string ConvertName(string name) => Or(type.GetField(name)?.GetCustomAttribute<XmlEnumAttribute>()?.Name, name);
    }
}
